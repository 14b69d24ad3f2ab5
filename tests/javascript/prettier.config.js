export default {
  printWidth: 100,
  // In an htm template a line break removes the space beside it, so wrapping would change the text.
  embeddedLanguageFormatting: "off",
};
