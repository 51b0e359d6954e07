// Looks up a key. The password stays in its field, and is sent only with that request.
import { name, placed, state } from './cluster.js';
import { count, el, note, show } from './dom.js';

// Browsers and proxies limit the length of an address.
const LONGEST_KEY = 16384;

const form = document.querySelector('form');
const { keyspace, key, escapes, user, password } = form.elements;
let [members, asked, answer] = [[], 0, () => null];

const utf8 = (text) => [...new TextEncoder().encode(text)];
const draw = () => show(document.getElementById('answer'), answer());

export function offerKeys(status) {
  const chosen = keyspace.value;
  show(keyspace, status.keyspaces.map((name) => el('option', { value: name }, name)));
  if (chosen !== keyspace.value && status.keyspaces.includes(chosen)) keyspace.value = chosen;
  for (const label of form.querySelectorAll('.login')) label.hidden = !status.needs_password;
  members = placed(status.node?.members ?? []);
  draw();
}

function value({ type, length, expires_at, rows, cut }) {
  const facts = [
    `${type} of ${count(length, type === 'string' ? 'byte' : 'element')}`,
    expires_at != null && `expires ${new Date(Math.min(expires_at, 8e15)).toISOString()}`,
    cut && 'only the beginning is shown',
  ];
  return [
    el('p.quiet', facts.filter(Boolean).join(' · ')),
    el('div.value', { tabindex: 0, role: 'group', 'aria-label': 'The value' }, rows.map((row) => el('div', row.map((word) => el('bdi', word))))),
  ];
}

function found({ key, slot, replicas, values, error }) {
  const replica = (id, member) => el('li', member ? [name(member), ` ${member.dc}, ${member.zone} `, state(member)] : id);
  return [
    el('h3', el('code', key), ' ', el('small.quiet', `slot ${slot} · ${count(replicas.length, 'replica')}`)),
    el('ul', replicas.map((id) => replica(id, members.find((member) => member.id === id)))),
    error && note('bad', 'The read has failed:', error),
    values?.length === 0 && el('p', 'The key has no value.', key !== key.trim() && ' Mind the space at its beginning or end.'),
    values?.length > 1 && note('warn', `${values.length} siblings,`, 'the newest first. `EK.SET` with the context of `EK.GET` replaces them.'),
    values?.map(value),
  ];
}

async function lookUp() {
  const parts = escapes.checked ? key.value.split(/\\x([\da-f]{2})/i) : [key.value];
  const bytes = parts.flatMap((part, at) => (at % 2 ? parseInt(part, 16) : utf8(part)));
  if (bytes.length > LONGEST_KEY) return { reason: `this page takes keys of up to ${count(LONGEST_KEY, 'byte')}; use a Redis client` };
  const encoded = bytes.map((byte) => `%${byte.toString(16).padStart(2, '0')}`).join('');
  const login = btoa(String.fromCharCode(...utf8(`${user.value || 'default'}:${password.value}`)));
  const headers = user.value || password.value ? { authorization: `Basic ${login}` } : {};
  return (await fetch(`key?keyspace=${encodeURIComponent(keyspace.value)}&key=${encoded}`, { headers })).json();
}

form.addEventListener('submit', async (event) => {
  event.preventDefault();
  const turn = ++asked;
  answer = () => el('p.quiet', 'Reading …');
  draw();
  const said = await lookUp().catch(() => ({ reason: 'the node does not answer, or is still starting' }));
  if (turn !== asked) return;
  answer = () => (said.reason ? note('bad', 'Not read:', said.reason) : found(said));
  draw();
  form.parentElement.scrollIntoView({ block: 'nearest' });
});
