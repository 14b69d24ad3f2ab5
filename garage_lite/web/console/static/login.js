// Returns the user to the console page that redirected here. The URL fragment is added to the
// form's action, and browsers keep it across the redirect after login.
const form = document.querySelector('form[action="/login"]');
form.action += location.hash;
