// Re-exports the view library (Preact with htm), so that only this module names the vendored file.
export {
  html, render, createContext, useCallback, useContext, useEffect, useErrorBoundary,
  useLayoutEffect, useMemo, useRef, useState,
} from "./vendor/htm-preact-3.1.1.js";
