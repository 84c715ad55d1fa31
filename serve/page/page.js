// follow fetches a live page repeatedly, and replaces the parts that the server has changed. The others keep their focus and their checkboxes.
async function follow() {
  const parts = new Map([...document.querySelectorAll("[data-part]")].map(part => [part, part.innerHTML]));
  for (let live = true; live; ) {
    await new Promise(wake => setTimeout(wake, document.hidden ? 5000 : 700));
    const response = await fetch(location.origin + location.pathname).catch(() => null);
    const text = response?.ok && await response.text().catch(() => null);
    document.getElementById("offline").hidden = Boolean(text);
    if (!text) continue;
    const page = new DOMParser().parseFromString(text, "text/html");
    for (const [part, shown] of parts) {
      const next = page.getElementById(part.id).innerHTML;
      if (next !== shown) parts.set(part, part.innerHTML = next);
    }
    live = page.querySelector("[data-live]") !== null;
  }
}

// takeDrops uploads a file that is dropped anywhere on the page, or chosen.
function takeDrops(form) {
  form.file.addEventListener("change", () => form.requestSubmit());
  addEventListener("dragover", event => { event.preventDefault(); form.classList.add("over"); });
  addEventListener("dragleave", () => form.classList.remove("over"));
  addEventListener("drop", event => {
    event.preventDefault();
    form.classList.remove("over");
    form.file.files = event.dataTransfer.files;
    form.requestSubmit();
  });
}

addEventListener("submit", event => {
  const question = event.submitter?.dataset.confirm;
  if (question && !confirm(question)) event.preventDefault();
});
document.querySelectorAll("form.drop").forEach(takeDrops);
if (document.querySelector("[data-live]")) follow();
