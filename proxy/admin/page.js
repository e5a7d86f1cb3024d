"use strict";
const search = document.getElementById("q");
const buttons = () => [...document.querySelectorAll("button[data-path]")];
const base = location.origin + location.pathname; // a relative URL would keep credentials typed into the address bar
// Thumbnails load when they scroll into view, and are reused for 30 s.
const observer = new IntersectionObserver((all) => {
  for (const { target: v } of all.filter((e) => e.isIntersecting && !e.target.src)) {
    v.src = base + v.dataset.src;
    v.until = Date.now() + 30000;
    v.onerror = () => (v.hidden = true); // the browser cannot decode this codec
  }
});
const attachThumbnails = (old = []) => {
  for (const v of document.querySelectorAll("video")) {
    const was = old.find((o) => o.dataset.src === v.dataset.src && o.until > Date.now());
    if (was) v.replaceWith(was);
    else observer.observe(v);
  }
};
// refresh fetches the page and replaces its dynamic parts. It pauses while the tab is hidden, and while text is
// selected, so that the text can be copied.
let timer, generation = 0;
const refresh = async (now) => {
  clearTimeout(timer);
  const current = ++generation;
  if (now || (!document.hidden && !String(getSelection()))) {
    try {
      const url = base + (search.value ? "?q=" + encodeURIComponent(search.value) : "");
      const res = await fetch(url);
      if (!res.ok) throw new Error(res.status);
      const next = new DOMParser().parseFromString(await res.text(), "text/html");
      if (current !== generation) return; // a newer refresh has started
      const at = document.activeElement.dataset, shown = [...document.querySelectorAll("video")];
      for (const id of ["state", "lists"]) document.getElementById(id).replaceWith(next.getElementById(id));
      attachThumbnails(shown);
      if (at.path) buttons().find((b) => b.dataset.path === at.path && b.dataset.method === at.method)?.focus();
      document.title = next.title;
      document.body.className = "";
    } catch {
      document.body.className = "gone";
    }
  }
  if (current === generation) timer = setTimeout(refresh, 3000);
};
search.addEventListener("input", () => refresh(true));
search.form.addEventListener("submit", (e) => { e.preventDefault(); refresh(true); });
// act sends the admin API request of a button or form, and shows the result.
const act = async ({ method, path, sure }, body) => {
  if (sure && !confirm(sure)) return;
  const said = document.getElementById("said");
  said.textContent = "";
  try {
    const res = await fetch(base + path, { method, body });
    said.textContent = res.ok ? "Done." : await res.text();
  } catch {
    said.textContent = "This node is not responding.";
  }
  refresh(true);
};
addEventListener("click", (e) => {
  if (e.target.matches("button[data-path]")) act(e.target.dataset);
});
addEventListener("submit", (e) => {
  if (!e.target.dataset.path) return;
  e.preventDefault();
  act(e.target.dataset, new URLSearchParams(new FormData(e.target)));
});
addEventListener("keydown", (e) => {
  if (e.key === "/" && document.activeElement !== search) { e.preventDefault(); search.focus(); }
});
timer = setTimeout(refresh, 3000);
attachThumbnails();
