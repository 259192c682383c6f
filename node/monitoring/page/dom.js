// In-place DOM updates. Unchanged nodes are not touched, so focus, selection and the screen reader's position
// survive an update. Text is only ever inserted as text nodes.

export const byId = (id) => document.getElementById(id);
export const copyOf = (id) => byId(id).content.firstElementChild.cloneNode(true);

export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// Like setText(), but renders text in `backticks` as code.
export function setProse(element, text) {
  const parts = text.split(/`([^`]+)`/);
  if (element.textContent === parts.join("")) return;
  element.replaceChildren(...parts.map((part, at) => (at % 2 === 1 ? html("code", {}, part) : part)));
}

export const setCells = (row, texts) => texts.forEach((text, at) => setText(row.children[at], text));

// null removes the attribute.
export function setAttribute(element, name, value) {
  if (value === null) element.removeAttribute(name);
  else if (element.getAttribute(name) !== String(value)) element.setAttribute(name, value);
}

export function setLevel(element, level) {
  setAttribute(element, "data-level", level);
  setAttribute(element.querySelector("use"), "href", `#${level}`);
}

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

export const html = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);
export const svg = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

export function isSelected(element) {
  const selection = getSelection();
  return !selection.isCollapsed && element.contains(selection.anchorNode) && element.contains(selection.focusNode);
}

const keys = new WeakMap();

// Renders one child of parent per item, in order. An element is reused while its key stays the same.
export function setList(parent, items, keyOf, create, update) {
  const counts = new Map();
  const wanted = new Map(items.map((item) => {
    const key = keyOf(item);
    counts.set(key, (counts.get(key) ?? 0) + 1);
    return [`${counts.get(key)} ${key}`, item];
  }));
  const kept = new Map();
  for (const child of [...parent.children]) {
    if (wanted.has(keys.get(child))) kept.set(keys.get(child), child);
    else child.remove();
  }
  let next = parent.firstElementChild;
  for (const [key, item] of wanted) {
    const child = kept.get(key) ?? create(item);
    keys.set(child, key);
    update(child, item);
    if (child === next) next = next.nextElementSibling;
    else parent.insertBefore(child, next);
  }
}
