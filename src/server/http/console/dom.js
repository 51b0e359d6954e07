// Builds elements, and formats numbers. A string always becomes a text node.

const SHAPES = new Set(['svg', 'rect', 'circle', 'path', 'text', 'title']);

const present = (children) => children.flat(Infinity).filter((child) => child != null && child !== false);

// Creates `tag.class.class`. A plain object among the children has attributes; null and false are left out.
export function el(name, ...children) {
  const [tag, ...classes] = name.split('.');
  const element = SHAPES.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  element.classList.add(...classes);
  for (const child of present(children)) {
    if (child.constructor !== Object) element.append(child);
    else for (const [attribute, value] of Object.entries(child)) element.setAttribute(attribute, value);
  }
  return element;
}

// Gives `parent` these children. It changes only what differs, so that focus, selections and tooltips stay.
export function show(parent, ...children) {
  const wanted = present(children).map((child) => (child instanceof Node ? child : new Text(child)));
  wanted.forEach((child, at) => {
    const old = parent.childNodes[at];
    if (!old) parent.append(child);
    else if (old.nodeName !== child.nodeName) old.replaceWith(child);
    else if (old.isEqualNode(child)) return;
    else if (old instanceof Text) old.data = child.data;
    else {
      for (const name of old.getAttributeNames()) if (!child.hasAttribute(name)) old.removeAttribute(name);
      for (const { name, value } of child.attributes) old.setAttribute(name, value);
      show(old, [...child.childNodes]);
    }
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

// A command that is copied from this page goes to the node that has served it.
const aimed = (code) => (/^esker cluster (?!.*--at)/.test(code) ? `${code} --at ${location.origin}` : code);

// The node's sentences have commands and names between backticks.
export const sentence = (text) => text.split('`').map((part, at) => (at % 2 ? el('code', aimed(part)) : part));

// `tone` is good, busy, warn or bad.
export const note = (tone, title, text, ...more) => el(`div.note.${tone}`, el('b', title), ' ', sentence(text ?? ''), more);

export const legend = (entries) => el('p.legend', entries.map(([colour, text]) => el('span', el(`i.${colour}`), text)));

// A bar of parts, each [colour, name, bytes]. Its full width stands for `scale` bytes.
export function bar(parts, scale) {
  const label = ([, name, size]) => `${name}: ${bytes(size)}`;
  const filled = parts.filter(([, , size]) => size > 0);
  let end = 0;
  return el('svg.bar', { role: 'img', 'aria-label': filled.map(label).join(', ') || 'empty' }, filled.map((part) => {
    const width = Math.max((100 * part[2]) / scale, 0.3);
    end += width;
    return el(`rect.${part[0]}`, { x: `${end - width}%`, width: `${width}%`, height: '100%' }, el('title', label(part)));
  }));
}

export const sum = (items, of) => items.reduce((total, item) => total + of(item), 0);

export const number = (value) => value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 1 : 0 });

export const count = (value, one, many = `${one}s`) => `${number(value)} ${value === 1 ? one : many}`;

function scaled(value, units) {
  const [unit, size] = Object.entries(units).findLast(([, size], at) => at === 0 || value >= size);
  return `${number(value / size)}\u00a0${unit}`;
}

export const bytes = (value) => scaled(value, { B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 });

export const seconds = (value) => scaled(value, { s: 1, min: 60, h: 3600, d: 86400 });

export const micros = (value) => scaled(value, { µs: 1, ms: 1e3, s: 1e6 });
