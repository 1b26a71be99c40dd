// Opens the steps for this system, and goes on to the app, with the invite, once the browser accepts its certificate.

const next = /** @type {HTMLAnchorElement} */ (document.getElementById("next"));
next.search = location.search;
next.hash = location.hash;

for (const steps of document.querySelectorAll("details")) {
  steps.open = new RegExp(steps.dataset.system ?? "").test(navigator.userAgent);
}

/** @returns {void} */
function check() {
  fetch(new URL("/trusted", next.href), { mode: "no-cors" }).then(
    () => location.replace(next.href),
    () => setTimeout(check, 2000),
  );
}

check();
