// Looks up a key.
import { ask, utf8 } from './ask.js';
import { name, placed, state } from './cluster.js';
import { count, el, note, show } from './dom.js';

// Browsers and proxies limit the length of an address.
const LONGEST_KEY = 16384;

const form = document.querySelector('#key form');
const { keyspace, key, escapes } = form.elements;
let [members, copies, asked, answer] = [[], 0, 0, () => null];

const draw = () => show(document.getElementById('answer'), answer());

// `node` is that part of the status, or null if the user gets none.
export function offerKeys(keyspaces, node) {
  const chosen = keyspace.value;
  show(keyspace, keyspaces.map((name) => el('option', { value: name }, name)));
  if (chosen !== keyspace.value && keyspaces.includes(chosen)) keyspace.value = chosen;
  document.getElementById('key').hidden = keyspaces.length === 0;
  [members, copies] = [placed(node?.members ?? []), node?.replicas];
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

function found({ keyspace, key, slot, replicas: assigned, values, error }, readAt) {
  const replica = (id, member) => el('li', member ? [name(member), ` ${member.dc}, ${member.zone} `, state(member)] : id);
  // The first write assigns the keys to the nodes. If there are no more nodes than copies, each will have all.
  const replicas = assigned.length === 0 && members.length <= copies ? members.map(({ id }) => id) : assigned;
  const where = replicas.length ? count(replicas.length, 'replica') : 'the first write assigns its replicas';
  return [
    el('h3', el('code', key), ' ',
      el('small.quiet', 'in ', el('bdi.keyspace', keyspace), ` at ${readAt.toLocaleTimeString()} · slot ${slot} · ${where}`)),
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
  const said = await ask(`key?keyspace=${encodeURIComponent(keyspace.value)}&key=${encoded}`);
  return said?.body ?? { reason: 'the node does not answer, or is still starting' };
}

form.addEventListener('submit', async (event) => {
  event.preventDefault();
  const turn = ++asked;
  answer = () => el('p.quiet', 'Reading …');
  draw();
  const [said, readAt] = [await lookUp(), new Date()];
  if (turn !== asked) return;
  answer = () => (said.reason ? note('bad', 'Not read:', said.reason) : found(said, readAt));
  draw();
  form.parentElement.scrollIntoView({ block: 'nearest' });
});
