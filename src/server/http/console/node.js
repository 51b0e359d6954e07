// This node: its requests, its memory, and the tree of each keyspace.
import { bar, bytes, count, el, legend, micros, note, number, seconds, sum } from './dom.js';

const FORMATS = ['dict', 'block', 'plain', 'leveldb', 'rocksdb'];
const MEMORY = [
  ['c0', 'pairs', 'pair_bytes'],
  ['memtable', 'memtables', 'memtable_bytes'],
  ['c1', 'waiting for a flush', 'sealed_bytes'],
  ['c0', 'block cache', 'cache_bytes'],
  ['c2', 'open tables', 'open_table_bytes'],
];
// The strips below a tree: the colour, the name, whether a sample counts, and what the samples add up to.
const WORK = [
  ['memtable', 'flushes', (it) => it.flushes > 0, (all) => number(sum(all, (it) => it.flushes))],
  ['ink', 'compactions', (it) => it.compactions > 0 || it.compacting, (all) => number(sum(all, (it) => it.compactions))],
  ['bad', 'stalls', (it) => it.stall, (all) => (all.length ? `for up to ${seconds(sum(all, (it) => it.width))}` : 'none seen')],
];

// How many seconds the charts show, which is also their width. A young node has fewer than five minutes.
let span = 60;

const colourOf = (format) => (FORMATS.includes(format) ? `c${FORMATS.indexOf(format)}` : 'ink');
const canvas = (kind, label, ...shapes) =>
  el(`svg.${kind}`, { viewBox: `0 0 ${span} 100`, preserveAspectRatio: 'none', role: 'img', 'aria-label': label }, shapes);
const timeAxis = () => el('p.axis', el('span', `${seconds(span)} ago`), el('span', 'now'));

// Gives each sample its place in a chart.
function timed(samples) {
  const known = sum(samples, (sample) => sample.millis / 1000);
  span = [60, 120].find((short) => known <= short) ?? 300;
  let end = span - known;
  return samples.map((sample) => ({ ...sample, x: end, width: sample.millis / 1000, end: (end += sample.millis / 1000) }));
}

// Each line is [colour, name, the value of a sample or null].
function chart(title, samples, format, lines) {
  const most = Math.max(1, ...lines.flatMap(([, , of]) => samples.map(of)));
  const top = [1, 2, 5, 10].map((step) => step * 10 ** Math.floor(Math.log10(most))).find((top) => top >= most);
  const path = (of) => samples.map((sample, at) => {
    const y = 99 - (98 * of(sample)) / top;
    return of(sample) == null ? '' : `${at === 0 || of(samples[at - 1]) == null ? `M${sample.x} ${y}` : ''}L${sample.end} ${y}`;
  }).join('');
  const latest = (of) => (samples.length && of(samples.at(-1)) != null ? format(of(samples.at(-1))) : '–');
  return el('div.card', el('h3', title), legend(lines.map(([colour, name, of]) => [colour, [`${name} `, el('b', latest(of))]])),
    el('p.axis', format(top)),
    canvas('chart', `${title}: at most ${format(most)}`, lines.map(([colour, , of]) => el(`path.${colour}`, { d: path(of) })).reverse()),
    timeAxis());
}

function memory(memory) {
  const parts = MEMORY.filter(([, , field]) => field in memory).map(([colour, name, field]) => [colour, name, memory[field]]);
  const used = sum(parts, ([, , size]) => size);
  return el('div.card.memory', el('h3', 'Memory'), el('p', el('b', bytes(used)), ` of a budget of ${bytes(memory.budget_bytes)}`),
    bar(parts, Math.max(used, memory.budget_bytes)), legend(parts.map(([colour, name, size]) => [colour, [`${name} `, el('b', bytes(size))]])));
}

function disk({ store: { disk }, trees }) {
  const tables = sum(trees.flatMap((tree) => tree.levels), (level) => level.bytes);
  const others = Math.max(0, disk.size_bytes - disk.free_bytes - tables);
  const parts = [['c0', 'tables of the store', tables], ['memtable', 'its log, and other files', others]];
  return el('div.card.memory.disk', el('h3', 'Disk'), el('p', el('b', bytes(disk.free_bytes)), ` free of ${bytes(disk.size_bytes)}`),
    bar(parts, disk.size_bytes), legend(parts.map(([colour, name, size]) => [colour, [`${name} `, el('b', bytes(size))]])));
}

// What the names of the engine's keyspaces mean on a node.
function purpose(keyspace) {
  if (keyspace.endsWith('.heads')) return 'keys and short values';
  if (keyspace.endsWith('.bodies')) return 'longer values';
  return { 'esker.hints': 'writes for other nodes', 'esker.node': 'the state of this node' }[keyspace];
}

function tree({ keyspace, memtable_bytes, levels, flushing, compacting, stall }, samples, scale) {
  const row = (...cells) => cells.map((cell) => el('div', cell));
  const level = (level) => row(`L${level.level}`,
    bar(Object.entries(level.formats).map(([format, size]) => [colourOf(format), format, size]), scale),
    [bytes(level.bytes), el('small.quiet', ` ${count(level.tables, 'table')}`)]);
  const all = samples.flatMap((sample) => sample.work.filter((work) => work.keyspace === keyspace).map((work) => ({ ...sample, ...work })));
  const strip = ([colour, name, isIt, total]) => row(name,
    canvas('strip', `When there were ${name}`, all.filter(isIt).map(({ x, width }) => el(`rect.${colour}`, { x, width, height: 100 }))),
    total(all.filter(isIt)));
  const formats = [...new Set(levels.flatMap((level) => Object.keys(level.formats)))].sort();
  return el('div.card.tree',
    el('h3', el('bdi', keyspace), ' ', el('small.quiet', purpose(keyspace)), ' ',
      flushing && el('span.state.busy', 'flushing'), ' ', compacting && el('span.state.busy', 'compacting'), ' ',
      stall && el('span.state.bad', { title: stall }, 'stalled')),
    el('div.rows', row('memtables', bar([['memtable', 'memtables', memtable_bytes]], scale), bytes(memtable_bytes)),
      levels.filter((level) => level.tables > 0).map(level),
      row('', legend(formats.map((format) => [colourOf(format), `format ${format}`])), ''),
      all.length > 0 && [WORK.map(strip), row('', timeAxis(), '')]));
}

// Says why writes stall, or why they last did.
function stalls(trees, samples) {
  const reasons = (items) => [...new Set(items.map((item) => item.stall).filter(Boolean))].join('; ');
  const advice = '. If that lasts, raise `memory-budget`, use a faster disk or compression, or add a node';
  if (reasons(trees)) return note('bad', 'Writes stall:', reasons(trees) + advice);
  const last = samples.findLast((sample) => reasons(sample.work));
  return last && note('warn', `Writes stalled ${seconds(span - last.x)} ago:`, reasons(last.work) + advice);
}

export function node(status) {
  const samples = timed(status.recent);
  const rank = ({ keyspace, levels }) => 2 * !levels.length + keyspace.startsWith('esker.');
  const trees = status.trees.filter((tree) => tree.memtable_bytes || tree.levels.length).sort((a, b) => rank(a) - rank(b));
  // All trees share one scale.
  const scale = Math.max(2 ** 20, ...trees.flatMap((tree) => [tree.memtable_bytes, ...tree.levels.map((level) => level.bytes)]));
  const waited = sum(samples, (sample) => sample.stalled_micros);
  const facts = [count(status.clients.connected, 'Redis client'), waited > 0 && `stalls have cost writers ${micros(waited)} in ${seconds(span)}`];
  return [
    el('h2', 'This node ', el('small.quiet', facts.filter(Boolean).join(' · '))),
    el('div.cards',
      chart('Requests a second', samples, number, [['c0', 'all', (it) => it.requests / it.width], ['bad', 'Redis errors', (it) => it.errors / it.width]]),
      chart('Latency', samples, micros, [['c0', 'median', (it) => it.p50_micros], ['c1', 'p99', (it) => it.p99_micros]]),
      memory(status.memory), status.store.disk && disk(status)),
    el('div', stalls(trees, samples)),
    trees.length > 0 && el('h3', 'The levels of each keyspace'),
    el('div.cards.trees', trees.map((it) => tree(it, samples, scale))),
  ];
}
