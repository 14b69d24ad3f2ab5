// Shows each time in the visitor's time zone, and in the form of the visitor's region.
"use strict";
for (const time of document.querySelectorAll("time")) {
  const options = { dateStyle: "medium", timeStyle: "short" };
  time.textContent = new Date(time.dateTime).toLocaleString(navigator.languages, options);
}
