// follow fetches a live page repeatedly, and replaces the parts that the server has changed. The others keep their focus.
async function follow() {
  const parts = new Map([...document.querySelectorAll("[data-part]")].map(part => [part, part.innerHTML]));
  for (let live = true; live; ) {
    await new Promise(wake => setTimeout(wake, document.hidden ? 5000 : 700));
    const response = await fetch(location.href).catch(() => null);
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

// events yields the objects of a stream of server-sent events.
async function* events(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", read; !(read = await reader.read()).done; ) {
    const lines = (rest + read.value).split("\n");
    rest = lines.pop();
    for (const line of lines) if (line.startsWith("data: {")) yield JSON.parse(line.slice(6));
  }
}

function add(parent, tag, properties) {
  return parent.appendChild(Object.assign(document.createElement(tag), properties));
}

// showClasses adds a bar for each class, the most probable first.
function showClasses(bubble, probabilities) {
  for (const [name, p] of Object.entries(probabilities).sort((a, b) => b[1] - a[1])) {
    const row = add(bubble, "label", {textContent: name});
    add(row, "progress", {value: p});
    add(row, "small", {textContent: (100 * p).toFixed(1) + " %"});
  }
}

// streamReply shows a model's reply while it is generated, and returns its text.
async function streamReply(request, bubble, signal) {
  const address = new URL("v1/chat/completions", location.origin + location.pathname); // without a password, which fetch refuses
  const response = await fetch(address, {method: "POST", body: JSON.stringify(request), signal});
  if (!response.ok) throw (await response.json()).error;
  const text = add(bubble, "div");
  for await (const event of events(response)) {
    if (event.error) throw event.error;
    const {delta, probabilities, finish_reason} = event.choices[0];
    text.append(delta.content ?? "");
    if (probabilities) showClasses(bubble, probabilities);
    if (event.text_cut) add(bubble, "small", {className: "warns", textContent: "The message was too long, and the model read only a part."});
    if (finish_reason === "length") add(bubble, "small", {className: "warns", textContent: "The answer has reached the length limit."});
  }
  return text.textContent;
}

// converse holds a conversation. A model that was not trained on conversations gets each message alone.
function converse(form) {
  const shown = document.getElementById("conversation");
  let history = [], running = null;
  const clear = () => { running?.abort(); history = []; shown.replaceChildren(); };
  form.clear.addEventListener("click", clear);
  form.model.addEventListener("change", clear);
  form.addEventListener("submit", async event => {
    if (event.submitter?.value !== "send") return;
    event.preventDefault();
    if (running) return;
    running = new AbortController();
    const message = {role: "user", content: form.text.value};
    const system = form.system.value ? [{role: "system", content: form.system.value}] : [];
    add(shown, "div", {className: "user", textContent: message.content});
    const bubble = add(shown, "div", {className: "assistant"});
    const ask = earlier => streamReply({model: form.model.value, messages: [...system, ...earlier, message], stream: true}, bubble, running.signal);
    form.text.value = "";
    try {
      const content = await ask(history).catch(error => error.code === "not_a_chat_model" ? ask([]) : Promise.reject(error));
      history.push(message, {role: "assistant", content});
    } catch (error) {
      add(bubble, "p", {className: "warning", textContent: error.message});
    }
    running = null;
    bubble.dataset.done = "";
  });
}

addEventListener("submit", event => {
  const question = event.submitter?.dataset.confirm;
  if (question && !confirm(question)) event.preventDefault();
});
document.querySelectorAll("form.drop").forEach(takeDrops);
document.querySelectorAll("#try").forEach(converse);
if (document.querySelector("[data-live]")) follow();
