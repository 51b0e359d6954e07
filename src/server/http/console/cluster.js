// The cluster, as this node sees it.
import { bytes, count, el, note, number, seconds, sum } from './dom.js';

const order = new Intl.Collator('en', { numeric: true }).compare;

// The members by place. Each gets the number and the colour that it has in the ring.
export function placed(members) {
  const sorted = [...members].sort((a, b) => order(a.dc, b.dc) || order(a.zone, b.zone) || order(a.peer, b.peer));
  const centres = [...new Set(sorted.map((member) => member.dc))];
  const colour = ({ liveness, dc }) => ({ down: 'bad', suspect: 'warn' })[liveness] ?? ['c0', 'c2', 'c3'][centres.indexOf(dc) % 3];
  return sorted.map((member, at) => ({ ...member, number: at + 1, colour: colour(member) }));
}

export function state({ liveness, copying, ready, writable }) {
  if (liveness !== 'alive') return el(`span.state.${liveness === 'down' ? 'bad' : 'warn'}`, liveness);
  if (copying) return el('span.state.busy', 'copying');
  if (!ready) return el('span.state.warn', writable ? 'rebuilding' : 'not ready');
  return writable ? el('span.state.good', 'alive') : el('span.state.bad', 'read-only');
}

// An address may break after a dot, but not within a number.
const parts = (address) => address.split(/(?<=\.)/).map((part) => [part, el('wbr')]);

// A member's number and address, with a link to its own page if browsers can go there.
export function name({ number, colour, peer, http }) {
  const isReachable = /^([\w.-]+|\[[\da-f:.]+\]):\d+$/i.test(http) && !/^(0\.0\.0\.0|\[::\]):/.test(http);
  return [el(`span.number.${colour}`, number), ' ', isReachable ? el('a.address', { href: `//${http}/` }, parts(peer)) : el('span.address', parts(peer))];
}

const share = (member) => `${(member.share_per_mille / 10).toFixed(1)}\u00a0%`;

// A member's partitions lie all around the ring. They are drawn as one arc.
function ring(members) {
  const owners = members.filter((member) => member.share_per_mille > 0);
  const [all, gap] = [sum(owners, (member) => member.share_per_mille), owners.length > 1 ? 0.005 : 0];
  let end = 0;
  const arcs = owners.map((member) => {
    const [start, length] = [end, member.share_per_mille / all];
    const middle = 2 * Math.PI * (start + length / 2);
    end += length;
    const dash = { pathLength: 1, 'stroke-dasharray': `${Math.max(length - gap, length / 2)} 1` };
    return [
      el(`circle.${member.colour}`, { r: 80, transform: `rotate(${360 * start - 90})` }, dash, el('title', `${member.peer}: ${share(member)}`)),
      length > 0.03 && el('text.inside', { x: 80 * Math.sin(middle), y: -80 * Math.cos(middle) }, member.number),
    ];
  });
  const alive = members.filter((member) => member.liveness === 'alive').length;
  return el('svg.ring', { viewBox: '-100 -100 200 200', role: 'img', 'aria-label': `The ring: ${alive} of ${members.length} nodes are alive` },
    !owners.length && el('circle.empty', { r: 80 }), arcs,
    el('text.large', { y: -8 }, `${alive} of ${members.length}`), el('text', { y: 18 }, 'alive'));
}

function table(members, { id: me, leader }) {
  const roles = ({ id, liveness }) =>
    [id, id === me && 'this node', id === leader && liveness === 'alive' && members.length > 1 && 'leads changes'].filter(Boolean).join(' · ');
  const row = (member) => el('tr',
    el('td', member.zone),
    el('td.member', el('span', name(member)), ' ', el('small.quiet', roles(member))),
    el('td', state(member)),
    el('td.figure', share(member)),
    el('td.figure', number(member.hints_for_it)),
    el('td.figure.spare', member.liveness === 'alive' ? number(member.hints_kept) : '?'));
  const centre = (dc) => el('tbody',
    el('tr', el('th', { colspan: 6, scope: 'rowgroup' }, `Data centre ${dc}`)), members.filter((member) => member.dc === dc).map(row));
  const heads = el('tr', el('th', 'Zone'), el('th.spare', 'Node'), el('th', 'State'),
    el('th.figure', { title: 'Its part of all copies' }, 'Share'),
    el('th.figure', { title: 'Writes that it has missed, and that this node keeps for it' }, 'Hints for\u00a0it here'),
    el('th.figure.spare', { title: 'Writes that it keeps for others' }, 'Hints it\u00a0keeps'));
  return el('table', el('thead', heads), [...new Set(members.map((member) => member.dc))].map(centre));
}

function change(members, { ring_change, rebuilding }) {
  const bars = members.filter((member) => member.copying).map(({ peer, copying: { per_mille, seconds_left, bytes_per_second } }) =>
    el('label.progress', el('progress', { max: 1000, value: per_mille }),
      `${peer} has copied ${Math.floor(per_mille / 10)}\u00a0%`, seconds_left != null && `, about ${seconds(seconds_left)} left`,
      bytes_per_second != null && `, at ${bytes(bytes_per_second)}/s`));
  const rebuild = rebuilding != null && `this node has copied ${count(rebuilding, 'record')} from the others`;
  const what = ring_change || rebuild || (bars.length > 0 && 'a node copies data that it lacks');
  return what && note('busy', 'Under way:', what, bars);
}

function problems({ problems, warnings, node: { deletes } }) {
  const of = (isWarning) => problems.filter(({ severity }) => (severity === 'warning') === isWarning);
  const age = (Date.now() - deletes.oldest_millis) / 1000;
  const notes = [
    ...of(false).map(({ text }) => note('bad', 'Problem:', text)),
    ...[...of(true).map(({ text }) => text), ...warnings].map((text) => note('warn', 'Warning:', text)),
  ];
  if (deletes.oldest_millis && deletes.wait_for && age > 600) {
    notes.push(note('warn', 'Warning:', `deleted data of the last ${seconds(age)} is kept until node ${deletes.wait_for} has compared its data`));
  }
  return notes.length ? notes : note('good', 'No problems.');
}

// Only a member can answer. The only one says yes, but with a warning.
function mayStop({ node, problems, safe_to_stop: { safe, reason } }) {
  const why = problems.some(({ text }) => text === reason) ? 'see the problem above' : reason;
  const tone = safe && node.members.length > 1 ? 'good' : 'warn';
  return node.members.some(({ id }) => id === node.id) && note(tone, `May I stop a node? ${safe ? 'Yes' : 'No'}:`, why);
}

export function cluster(status) {
  const { node } = status;
  const members = placed(node.members);
  const copies = [...new Set([node.fewest_copies, node.replicas].map((copies) => Math.min(copies, members.length)))];
  let shape = node.sealed ? `each key on ${copies.join(' to ')}` : 'the first write assigns the keys to the nodes';
  // A cache or a plain keyspace never seals the ring.
  if (members.length === 1) [shape, members[0].share_per_mille] = ['it has all keys', 1000];
  return [
    el('h2', 'Cluster ', members.length > 0 && el('small.quiet', `${count(members.length, 'node')} · ${shape} · epoch ${node.epoch}`)),
    el('div.notes', problems(status), change(members, node), mayStop(status)),
    members.length > 0 && el('div.card.members', ring(members), table(members, node)),
  ];
}
