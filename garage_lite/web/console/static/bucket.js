// Setup wizard: suggests a bucket name for the chosen purpose until the user types another name,
// and offers the vault only for backups.
const name = document.getElementById("bucket");
const proposed = [...document.querySelectorAll("[data-name]")].map((each) => each.dataset.name);
const offerVault = () => {
  document.getElementById("vault").hidden = !document.querySelector('[name="purpose"][value="backups"]').checked;
};

offerVault();
document.querySelector("form.card").addEventListener("change", ({ target }) => {
  if (target.dataset.name && proposed.includes(name.value)) name.value = target.dataset.name;
  offerVault();
});
