// Setup wizard: suggests a bucket name for the chosen purpose until the user types another name.
const name = document.getElementById("bucket");
const proposed = [...document.querySelectorAll("[data-name]")].map((each) => each.dataset.name);

document.querySelector("form.card").addEventListener("change", ({ target }) => {
  if (target.dataset.name && proposed.includes(name.value)) name.value = target.dataset.name;
});
