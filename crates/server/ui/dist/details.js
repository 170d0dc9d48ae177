import { $ as checkState, $t as get, A as happening, An as s, At as nextFrame, B as useHosts, Bt as Ago, C as removeNode, Cn as param, Ct as Problems$1, D as shell, Dn as F, Dt as problems, E as openTerminal, En as A, Et as onlyNode, F as parseFilter, Ft as first, G as ListedTraits, Gt as duration, H as entryProblems, Ht as a, I as useProtection, It as openDialog, J as nodeName, Jt as seconds, K as PreviewNote, Kt as moment$1, L as useVolumes, Lt as toast, M as useFailures, Mn as $, Mt as useThrottled, N as compare, Nt as Confirm, O as __vitePreload, On as _, Ot as reachProblem, P as matches, Pt as confirmAction, Q as backupState, Qt as call, R as hostHref, Rt as Copy, S as applyAvailability, Sn as href, St as usePolled, T as updateNode, Tn as useKeys, Tt as FirstService, U as hostOf, Ut as bytes, V as byAddress, Vt as useNow, W as isError, Wt as count, X as useServices, Xt as withoutId, Y as useService, Yt as short, Z as PREVIEW, Zt as ApiError, _ as skep, _n as again, _t as image, a as restartService, an as SEVERITY, at as volumeTitle, b as networkName, bn as withNames, bt as withLabel, c as updateImage, cn as ended, ct as PAUSE, d as Effects, dn as sinceOf, dt as label, en as lineSocket, et as hasEnded, f as Preview, fn as slotOf, ft as labelUsers, g as quote, gn as now, gt as at, h as docker, hn as wanted, ht as scaleTargets, i as removeService, in as store, it as step$1, j as useApplications, jn as y, jt as useStore, k as concerns, kn as d, kt as serviceProblem, l as change$1, ln as isOfEarlierRun, lt as isPaused, m as facts, mn as trouble, mt as scaleRange, n as Title, nn as isAdmin, nt as shortName, o as rollBack, on as WORDS$3, ot as HostLink, p as differences, pn as taskName, pt as nextRun, q as Traits, qt as percent, r as canScale, rn as mayChange, rt as standbyState, s as scaleService, sn as bad, st as MAINTENANCE, t as Facts$1, tn as stream, tt as problemState, u as inspect, un as kindOf$1, ut as isWatching, v as Changes, vn as plainError, vt as restarted, w as setAvailability, wn as setParams, wt as Mark, x as TEXTS, xn as go, xt as refresh, y as NAMES$1, yn as shortError, yt as shortImage, z as isOnlyPlain, zt as copyText } from "./app.js";
// \0rolldown/runtime.js
var __defProp = Object.defineProperty;
var __exportAll = (all, flags) => {
	let target = Object.setPrototypeOf({}, null);
	for (var name in all) __defProp(target, name, {
		get: all[name],
		enumerable: true
	});
	if (!(flags & 1)) __defProp(target, Symbol.toStringTag, { value: "Module" });
	return flags & 2 ? target : Object.preventExtensions(target);
};
// src/charts/units.ts
var plain$1 = (value) => value.toLocaleString("en", { maximumFractionDigits: 2 });
var FORMATS = {
	cpu: percent,
	memory: bytes,
	count: plain$1,
	tasks: plain$1
};
// src/cluster/colour.ts
var COLOURINGS = [
	{
		id: "",
		title: "state"
	},
	{
		id: "service",
		title: "service"
	},
	{
		id: "stack",
		title: "stack"
	},
	{
		id: "cpu",
		title: "CPU"
	},
	{
		id: "memory",
		title: "memory"
	},
	{
		id: "age",
		title: "age"
	}
];
function hue(text) {
	let hash = 0;
	for (let i = 0; i < text.length; i += 1) hash = hash * 31 + text.charCodeAt(i) >>> 0;
	return hash * 137.508 % 360;
}
function scale(share) {
	return `hsl(28 92% 50% / ${(.12 + .88 * Math.max(0, Math.min(1, share))).toFixed(2)})`;
}
function colouring(store, by, dark) {
	const named = (name) => name ? `hsl(${hue(name)} ${dark ? "45% 58%" : "48% 52%"})` : dark ? "#66635c" : "#a7a298";
	if (by === "service") return (t) => named(store.Services.get(t.Service ?? "")?.Name ?? "");
	if (by === "stack") return (t) => named(store.Services.get(t.Service ?? "")?.Stack ?? "");
	if (by === "cpu") return (t) => scale(Math.sqrt(store.taskLoad.get(t.ID)?.[0] ?? 0));
	if (by === "memory") return (t) => scale(Math.sqrt((store.taskLoad.get(t.ID)?.[1] ?? 0) / 2 ** 30));
	if (by === "age") return (t) => scale(1 - Math.log1p(Math.max(0, now() - (t.Since ?? 0))) / Math.log1p(86400));
}
// src/cluster/groups.ts
function groupings(store) {
	const labels = new Set();
	for (const node of store.Nodes.values()) for (const name of Object.keys(node.Labels ?? {})) labels.add(name);
	return [
		{
			id: "",
			title: "node"
		},
		{
			id: "stack",
			title: "stack"
		},
		...[...labels].sort().map((name) => ({
			id: `label:${name}`,
			title: `label ${name}`
		}))
	];
}
var CELLS = [
	"running",
	"starting",
	"waiting",
	"failed",
	"lost",
	"off"
];
var CELL_WORDS = {
	...WORDS$3,
	off: "stopping"
};
function cellKind(store, task) {
	const kind = kindOf$1(task, store.Nodes.get(task.Node ?? ""));
	if (kind !== "waiting" && kind !== "starting") return kind;
	const failed = store.summary(task.Service ?? "").failed;
	return failed && failed.Slot === task.Slot && (task.Slot || failed.Node === task.Node) ? "failed" : kind;
}
function groups(store, by) {
	const found = new Map();
	const add = (id, title, note = "", node) => {
		const old = found.get(id);
		if (old) return old;
		const group = {
			id,
			title,
			note,
			node,
			tasks: []
		};
		found.set(id, group);
		return group;
	};
	if (!by) for (const node of nodesInOrder(store)) add(node.ID, node.Name, noteOf(node), node);
	for (const task of store.Tasks.values()) {
		if (ended(task)) continue;
		const [id, title] = keyOf$1(by, store.Services.get(task.Service ?? ""), store.Nodes.get(task.Node ?? ""));
		add(id, title).tasks.push(task);
	}
	const order = serviceOrder(store);
	const list = [...found.values()];
	for (const group of list) group.tasks.sort((a, b) => (order.get(a.Service ?? "") ?? 0) - (order.get(b.Service ?? "") ?? 0) || (a.Slot ?? 0) - (b.Slot ?? 0) || (a.ID < b.ID ? -1 : 1));
	if (!by) return list.sort((a, b) => Number(!!a.node) - Number(!!b.node));
	return list.sort((a, b) => a.id === "" ? 1 : b.id === "" ? -1 : a.title < b.title ? -1 : 1);
}
function keyOf$1(by, service, node) {
	if (by === "stack") return [service?.Stack ?? "", service?.Stack ?? "without a stack"];
	if (!by) return node ? [node.ID, node.Name] : ["", "no node yet"];
	const value = node?.Labels?.[by.slice(6)];
	return value === void 0 ? ["", `without ${by.slice(6)}`] : [value, value];
}
function noteOf(node) {
	if (node.State !== "ready") return node.State ?? "unknown";
	if (node.Availability === "drain") return "drained";
	if (node.Availability === "pause") return "paused";
	return node.Leader ? "leader" : node.Role === "worker" ? "" : node.Role ?? "";
}
function nodesInOrder(store) {
	const names = new Intl.Collator("en", { numeric: true });
	return [...store.Nodes.values()].sort((a, b) => Number(b.Role === "manager") - Number(a.Role === "manager") || names.compare(a.Name, b.Name));
}
function serviceOrder(store) {
	return new Map([...store.Services.values()].sort((a, b) => a.Name < b.Name ? -1 : 1).map((s, i) => [s.ID, i]));
}
var GAP$1 = 12;
var MAX_COLUMNS$1 = 8;
var MAX_NAMES = 500;
function layout(groups, width, room, footer) {
	const total = groups.reduce((sum, g) => sum + g.tasks.length, 0);
	if (total <= MAX_NAMES) {
		const named = arrange(groups, width, footer, 20, 12, true);
		if (named.height <= room) return named;
	}
	const [step, cell] = total <= 600 ? [20, 16] : total <= 3e3 ? [14, 11] : [10, 8];
	return arrange(groups, width, footer, step, cell, false);
}
function arrange(groups, width, footer, stepY, cell, named) {
	const most = Math.max(1, Math.min(MAX_COLUMNS$1, Math.floor((width + GAP$1) / 236)));
	const columns = Math.max(1, Math.ceil(groups.length / Math.ceil(groups.length / most || 1)));
	const boxWidth = Math.min(Math.floor((width - GAP$1 * (columns - 1)) / columns), 420);
	const inner = boxWidth - 24;
	const perLine = named ? 1 : Math.max(1, Math.floor((inner + stepY - cell) / stepY));
	const boxes = [];
	let y = 0;
	for (let first = 0; first < groups.length; first += columns) {
		const line = groups.slice(first, first + columns);
		const height = 32 + Math.max(1, ...line.map((g) => Math.ceil(g.tasks.length / perLine))) * stepY + (footer ? 24 : 0) + 12 - (stepY - cell);
		line.forEach((group, i) => boxes.push({
			group,
			x: i * (boxWidth + GAP$1),
			y,
			width: boxWidth,
			height
		}));
		y += height + GAP$1;
	}
	return {
		boxes,
		height: Math.max(0, y - GAP$1),
		stepX: named ? inner : stepY,
		stepY,
		cell,
		named,
		perLine
	};
}
function cellAt(l, index) {
	return [12 + index % l.perLine * l.stepX, 32 + Math.floor(index / l.perLine) * l.stepY];
}
function hit(l, x, y) {
	const box = l.boxes.find((b) => x >= b.x && x < b.x + b.width && y >= b.y && y < b.y + b.height);
	if (!box) return void 0;
	const column = Math.floor((x - box.x - 12) / l.stepX);
	const line = Math.floor((y - box.y - 32) / l.stepY);
	const index = line * l.perLine + column;
	return {
		box,
		index: column >= 0 && column < l.perLine && line >= 0 && index < box.group.tasks.length ? index : -1
	};
}
// src/cluster/paint.ts
var NAMES = [
	"running",
	"starting",
	"waiting",
	"failed",
	"lost",
	"done",
	"off",
	"surface",
	"line",
	"line-strong",
	"text",
	"soft",
	"faint",
	"accent"
];
function colours() {
	const style = getComputedStyle(document.documentElement);
	return Object.fromEntries(NAMES.map((name) => [name, style.getPropertyValue(`--${name}`).trim()]));
}
function paint(pen, store, view, c) {
	pen.font = `550 13px ${getComputedStyle(document.body).fontFamily}`;
	pen.textBaseline = "middle";
	for (const box of view.layout.boxes) {
		if (box.y > view.top + view.height || box.y + box.height < view.top) continue;
		frame(pen, store, box, box.y - view.top, c);
		cells(pen, store, view, box, c);
	}
}
function frame(pen, store, box, y, c) {
	const { group } = box;
	const node = group.node;
	const down = node && node.State !== "ready";
	pen.beginPath();
	pen.roundRect(box.x + .5, y + .5, box.width - 1, box.height - 1, 8);
	pen.fillStyle = c.surface;
	pen.fill();
	pen.strokeStyle = down ? c.failed : c.line;
	pen.stroke();
	const middle = y + 17;
	const right = node && !down ? usage(store, node.ID, node.Cpus) : group.tasks.length > 0 ? count(group.tasks.length, "task") : "";
	pen.fillStyle = c.faint;
	pen.textAlign = "right";
	const font = pen.font;
	pen.font = font.replace("550", "400").replace("13px", "12px");
	pen.fillText(right, box.x + box.width - 12, middle);
	pen.textAlign = "left";
	const note = group.note ? pen.measureText(group.note).width + 8 : 0;
	const room = box.width - 24 - pen.measureText(right).width - note - 8;
	pen.font = font;
	const title = fit(pen, group.title, room);
	pen.fillStyle = c.text;
	pen.fillText(title, box.x + 12, middle);
	const after = box.x + 12 + pen.measureText(title).width + 8;
	pen.font = font.replace("550", "400").replace("13px", "12px");
	pen.fillStyle = down ? c.failed : c.faint;
	pen.fillText(group.note, after, middle);
	pen.font = font;
	const used = node && !down ? store.nodeLoad.get(node.ID)?.[1] : void 0;
	if (used !== void 0) memory(pen, box, y, used, node?.Memory ?? 1, c);
}
function usage(store, node, cpus = 1) {
	const load = store.nodeLoad.get(node);
	return load ? `CPU ${percent(load[0] / (cpus || 1))}` : "";
}
function memory(pen, box, y, used, size, c) {
	const middle = y + box.height - 24 + 12;
	const font = pen.font;
	pen.font = font.replace("550", "400").replace("13px", "11px");
	pen.fillStyle = c.faint;
	pen.textAlign = "right";
	const text = `${bytes(used)} of ${bytes(size)}`;
	pen.fillText(text, box.x + box.width - 12, middle + 1);
	pen.textAlign = "left";
	const width = box.width - 24 - 116;
	pen.font = font;
	const part = (length, colour) => {
		pen.beginPath();
		pen.roundRect(box.x + 12, middle - 2, length, 4, 2);
		pen.fillStyle = colour;
		pen.fill();
	};
	const share = used / size;
	part(width, c.line);
	part(Math.max(4, width * Math.min(1, share)), share > .9 ? c.waiting : c.off);
}
function fit(pen, text, room) {
	if (pen.measureText(text).width <= room) return text;
	let end = text.length;
	while (end > 1 && pen.measureText(`${text.slice(0, end)}…`).width > room) end -= 1;
	return `${text.slice(0, end)}…`;
}
function cells(pen, store, view, box, c) {
	const { layout: l, top, height } = view;
	box.group.tasks.forEach((old, i) => {
		const [dx, dy] = cellAt(l, i);
		const x = box.x + dx;
		const y = box.y + dy - top;
		if (y < -l.cell || y > height) return;
		const task = store.Tasks.get(old.ID);
		if (!task) return;
		const kind = cellKind(store, task);
		pen.globalAlpha = view.matches && !view.matches(task) ? .12 : 1;
		shape(pen, kind, x, y, l.cell, kind === "running" && view.colour ? view.colour(task) : c[kind]);
		if (l.named) name$1(pen, store, task, x + l.cell + 8, y + l.cell / 2 + 1, box.width - 24 - l.cell - 8, kind === "running" ? c.soft : c.text);
		pen.globalAlpha = 1;
		if (task.ID !== view.selected) return;
		pen.strokeStyle = c.text;
		pen.lineWidth = 2;
		pen.strokeRect(x - 3, y - 3, l.cell + 6, l.cell + 6);
		pen.lineWidth = 1;
	});
}
function name$1(pen, store, task, x, y, room, colour) {
	const font = pen.font;
	pen.font = font.replace("550", "400").replace("13px", "12px");
	pen.fillStyle = colour;
	const service = store.Services.get(task.Service ?? "");
	pen.fillText(fit(pen, task.Slot ? taskName(task, service) : service?.Name ?? "", room), x, y);
	pen.font = font;
}
function shape(pen, kind, x, y, size, colour) {
	pen.fillStyle = colour;
	pen.strokeStyle = colour;
	if (kind === "running") return pen.fillRect(x, y, size, size);
	const line = size > 10 ? 2 : 1.5;
	pen.lineWidth = line;
	const inner = [
		x + line / 2,
		y + line / 2,
		size - line,
		size - line
	];
	if (kind === "failed") {
		pen.beginPath();
		pen.moveTo(x + size / 2, y);
		pen.lineTo(x + size, y + size);
		pen.lineTo(x, y + size);
		pen.fill();
	} else if (kind === "starting") {
		pen.strokeRect(...inner);
		pen.fillRect(x, y + size / 2, size, size / 2);
	} else if (kind === "lost") {
		pen.beginPath();
		pen.moveTo(x + 1, y + 1);
		pen.lineTo(x + size - 1, y + size - 1);
		pen.moveTo(x + size - 1, y + 1);
		pen.lineTo(x + 1, y + size - 1);
		pen.stroke();
	} else pen.strokeRect(...inner);
	pen.lineWidth = 1;
}
// src/cluster/map.tsx
var MARGIN$2 = 16;
var SPOKEN_PAUSE = 2e3;
var MAX_SPOKEN = 150;
function TaskMap({ by, colour, filter }) {
	const version = useStore("Tasks", "Services", "Nodes", "Load");
	const box = _(null);
	const canvas = _(null);
	const [size, setSize] = s({
		width: 0,
		height: 0
	});
	const [pointed, setPointed] = s();
	const nodes = Math.min(store.Nodes.size, MAX_SPOKEN);
	const list = useThrottled(() => groups(store, by), version, [by, nodes]);
	const map = A(() => layout(list, size.width, size.height, !by), [
		list,
		size,
		by
	]);
	const spoken = useThrottled(() => a(Spoken, { list }), version, [by, nodes], SPOKEN_PAUSE);
	const latest = _(() => {});
	latest.current = () => size.width > 0 && draw(canvas.current, box.current, map, {
		colour,
		filter,
		selected: pointed?.task ?? ""
	});
	y(() => {
		const scroll = box.current;
		if (!scroll) return;
		const redraw = () => latest.current();
		const soon = () => nextFrame(redraw);
		const resized = new ResizeObserver(() => {
			setSize({
				width: scroll.clientWidth - 32,
				height: scroll.clientHeight - MARGIN$2
			});
			soon();
		});
		resized.observe(scroll);
		scroll.addEventListener("scroll", soon, { passive: true });
		const dark = matchMedia("(prefers-color-scheme: dark)");
		dark.addEventListener("change", soon);
		return () => {
			resized.disconnect();
			scroll.removeEventListener("scroll", soon);
			dark.removeEventListener("change", soon);
		};
	}, []);
	y(() => void latest.current());
	const find = (event) => {
		const area = canvas.current?.getBoundingClientRect();
		const top = box.current?.scrollTop ?? 0;
		return area && hit(map, event.clientX - area.left, event.clientY - area.top + top);
	};
	const move = (event) => {
		const task = taskAt(find(event));
		setPointed(task && {
			task: task.ID,
			x: event.clientX,
			y: event.clientY
		});
	};
	const click = (event) => {
		const found = find(event);
		const task = taskAt(found);
		if (task) open(task);
		else if (found?.box.group.node) go(href("nodes", found.box.group.node.Name));
	};
	const keys = (event) => {
		const next = step(map, pointed?.task ?? "", event.key);
		const task = store.Tasks.get(pointed?.task ?? "");
		if (event.key === "Enter" && task) open(task);
		if (!next || !canvas.current || !box.current) return;
		event.preventDefault();
		event.stopPropagation();
		const top = box.current.scrollTop;
		if (next.y < top || next.y > top + box.current.clientHeight - 60) box.current.scrollTop = next.y - 60;
		const area = canvas.current.getBoundingClientRect();
		setPointed({
			task: next.task,
			x: area.left + next.x,
			y: area.top + next.y - box.current.scrollTop
		});
	};
	return a("div", {
		class: "map",
		ref: box,
		children: [
			a("div", {
				class: "sheet-of-map",
				style: { height: `${map.height}px` },
				children: a("canvas", {
					ref: canvas,
					tabIndex: 0,
					role: "application",
					"aria-label": "Map of all tasks. Arrow keys move from task to task, Enter opens one. A table follows.",
					onMouseMove: move,
					onMouseLeave: () => setPointed(void 0),
					onClick: click,
					onKeyDown: keys,
					onBlur: () => setPointed(void 0)
				})
			}),
			pointed && a(Hint, { ...pointed }),
			spoken
		]
	});
}
function taskAt(found) {
	return found && found.index >= 0 ? found.box.group.tasks[found.index] : void 0;
}
function open(task) {
	const service = store.Services.get(task.Service ?? "");
	if (service) go(`${href("services", service.Name)}?task=${task.ID}`);
}
function draw(canvas, box, map, view) {
	const pen = canvas?.getContext("2d");
	if (!canvas || !box || !pen) return;
	const width = box.clientWidth - 32;
	const height = Math.min(box.clientHeight, map.height);
	const ratio = devicePixelRatio;
	if (canvas.width !== Math.round(width * ratio) || canvas.height !== Math.round(height * ratio)) {
		canvas.width = Math.round(width * ratio);
		canvas.height = Math.round(height * ratio);
		canvas.style.width = `${width}px`;
		canvas.style.height = `${height}px`;
	}
	pen.setTransform(ratio, 0, 0, ratio, 0, 0);
	pen.clearRect(0, 0, width, height);
	const terms = parseFilter(view.filter);
	const fits = (task) => matches(terms, () => fields(task));
	const dark = matchMedia("(prefers-color-scheme: dark)").matches;
	const top = Math.max(0, Math.min(box.scrollTop, map.height - height));
	paint(pen, store, {
		layout: map,
		top,
		height,
		colour: colouring(store, view.colour, dark),
		matches: terms.length > 0 ? fits : void 0,
		selected: view.selected
	}, colours());
}
function fields(task) {
	const service = store.Services.get(task.Service ?? "");
	const kind = cellKind(store, task);
	return {
		service: service?.Name ?? "",
		stack: service?.Stack ?? "",
		image: task.Image ?? service?.Image ?? "",
		node: store.Nodes.get(task.Node ?? "")?.Name ?? "",
		state: [CELL_WORDS[kind], kind === "running" || kind === "off" ? "ok" : "bad"]
	};
}
function step(map, from, key) {
	const by = {
		ArrowRight: 1,
		ArrowLeft: -1,
		ArrowDown: map.perLine,
		ArrowUp: -map.perLine
	}[key];
	if (by === void 0) return void 0;
	const all = map.boxes.flatMap((box) => box.group.tasks.map((task, index) => ({
		box,
		task,
		index
	})));
	const at = all.findIndex((c) => c.task.ID === from);
	const to = all[at < 0 ? 0 : Math.max(0, Math.min(all.length - 1, at + by))];
	if (!to) return void 0;
	const [x, y] = cellAt(map, to.index);
	return {
		task: to.task.ID,
		x: to.box.x + x + map.cell,
		y: to.box.y + y + map.cell
	};
}
function Hint({ task: id, x, y }) {
	const task = store.Tasks.get(id);
	if (!task) return null;
	const service = store.Services.get(task.Service ?? "");
	const node = store.Nodes.get(task.Node ?? "");
	const load = store.taskLoad.get(id);
	const kind = cellKind(store, task);
	const left = x > innerWidth - 300;
	return a("div", {
		class: "hint",
		role: "status",
		style: {
			top: `${Math.min(y + 16, innerHeight - 110)}px`,
			...left ? { right: `${innerWidth - x + 8}px` } : { left: `${x + 12}px` }
		},
		children: [
			a("b", { children: taskName(task, service, node) }),
			a("span", { children: [
				a("span", {
					class: kind,
					children: CELL_WORDS[kind]
				}),
				" ",
				duration(now() - (task.Since ?? 0)),
				" · ",
				task.Image ?? service?.Image
			] }),
			load && a("span", {
				class: "faint",
				children: [
					percent(load[0]),
					" CPU · ",
					bytes(load[1])
				]
			}),
			task.Err && a("span", {
				class: kind,
				children: shortError(task.Err)
			})
		]
	});
}
function Spoken({ list }) {
	return a("div", {
		class: "spoken",
		children: a("table", { children: [
			a("caption", { children: ["Tasks by group", list.length > MAX_SPOKEN && `: the first ${MAX_SPOKEN} of ${list.length}`] }),
			a("thead", { children: a("tr", { children: [a("th", {
				scope: "col",
				children: "Group"
			}), CELLS.map((k) => a("th", {
				scope: "col",
				children: CELL_WORDS[k]
			}, k))] }) }),
			a("tbody", { children: list.slice(0, MAX_SPOKEN).map((g) => {
				const kinds = g.tasks.map((t) => cellKind(store, store.Tasks.get(t.ID) ?? t));
				return a("tr", { children: [a("th", {
					scope: "row",
					children: [
						g.node ? a("a", {
							href: href("nodes", g.node.Name),
							tabIndex: -1,
							children: g.title
						}) : g.title,
						" ",
						g.note
					]
				}), CELLS.map((k) => a("td", { children: kinds.filter((kind) => kind === k).length }, k))] }, g.id);
			}) })
		] })
	});
}
// src/cluster/screen.tsx
function Cluster() {
	useStore("Services", "Nodes");
	return a($, { children: [
		a(Problems$1, { find: problems }),
		store.Services.size === 0 && a("section", {
			class: "notice alone",
			children: a(FirstService, {})
		}),
		a(Map$1, {})
	] });
}
function Map$1() {
	const input = _(null);
	const by = param("group");
	const colour = param("colour");
	const filter = param("q");
	useKeys("Map", [{
		key: "/",
		label: "highlight tasks",
		run: () => input.current?.focus()
	}, {
		key: "Escape",
		run: () => setParams({ q: "" })
	}]);
	const leave = (event) => {
		if (event.key !== "Escape") return;
		setParams({ q: "" });
		input.current?.blur();
	};
	return a("section", {
		class: "cluster",
		"aria-label": "Tasks",
		children: [a("div", {
			class: "toolbar",
			children: [
				a("label", {
					class: "filter",
					children: [a("input", {
						ref: input,
						type: "search",
						value: filter,
						placeholder: "Highlight: service, node:m1, state:bad",
						"aria-label": "Highlight tasks",
						onInput: (e) => setParams({ q: e.currentTarget.value }),
						onKeyDown: leave,
						autocomplete: "off",
						spellcheck: false
					}), a("kbd", {
						"aria-hidden": "true",
						children: "/"
					})]
				}),
				a(Choice, {
					label: "Group by",
					value: by,
					options: groupings(store),
					onChange: (group) => setParams({ group })
				}),
				a(Choice, {
					label: "Colour by",
					value: colour,
					options: COLOURINGS,
					onChange: (value) => setParams({ colour: value })
				}),
				a("span", { class: "space" }),
				a(Legend, {})
			]
		}), a(TaskMap, {
			by,
			colour,
			filter
		})]
	});
}
function Choice(props) {
	return a("label", {
		class: "choice",
		children: [a("span", { children: props.label }), a("select", {
			value: props.value,
			onChange: (e) => props.onChange(e.currentTarget.value),
			children: props.options.map((o) => a("option", {
				value: o.id,
				children: o.title
			}, o.id))
		})]
	});
}
function Legend() {
	const version = useStore("Tasks", "Nodes", "Services");
	const counts = useThrottled(() => {
		const sum = {};
		for (const task of store.Tasks.values()) {
			if (ended(task)) continue;
			const kind = cellKind(store, task);
			sum[kind] = (sum[kind] ?? 0) + 1;
		}
		return sum;
	}, version, []);
	return a("span", {
		class: "legend",
		children: CELLS.filter((k) => counts[k]).map((k) => a("span", { children: [
			a("i", {
				class: `cell ${k}`,
				"aria-hidden": "true"
			}),
			counts[k]?.toLocaleString("en"),
			" ",
			CELL_WORDS[k]
		] }, k))
	});
}
// src/parts/columns.ts
var GAP = 20;
var EDGES = 32;
var CHARACTER$1 = 8.5;
var MAX_CHARACTERS = 32;
var LEAST = /([\d.]+)(px|rem)/;
var isFlexible = (column) => column.width.startsWith("minmax");
function least(column) {
	const [, size, unit] = LEAST.exec(column.width) ?? [];
	return Number(size) * (unit === "rem" ? 16 : 1);
}
function fitting(columns, width, characters) {
	const shown = [...columns];
	let room = width - EDGES + GAP - shown.reduce((sum, c) => sum + GAP + least(c), 0);
	for (const column of columns.filter((c) => c.drop).sort((a, b) => (b.drop ?? 0) - (a.drop ?? 0))) {
		if (room >= 0) break;
		room += GAP + least(column);
		shown.splice(shown.indexOf(column), 1);
	}
	return shown.map((c) => {
		const more = c.id === "name" ? Math.min(room, Math.min(characters, MAX_CHARACTERS) * CHARACTER$1 - least(c)) : 0;
		return more > 0 ? {
			...c,
			width: c.width.replace(LEAST, `${least(c) + more}px`)
		} : c;
	});
}
// src/parts/virtual.tsx
var MARGIN$1 = 6;
function useWindow(element, count, rowHeight, above = 0) {
	const [range, setRange] = s([0, 40]);
	const measure = () => {
		const box = element.current;
		if (!box) return;
		const from = Math.max(0, Math.floor((box.scrollTop - above) / rowHeight) - MARGIN$1);
		const to = Math.ceil((box.scrollTop + box.clientHeight) / rowHeight) + MARGIN$1;
		setRange((old) => old[0] === from && old[1] === to ? old : [from, to]);
	};
	d(measure, [count, rowHeight]);
	y(() => {
		const box = element.current;
		if (!box) return;
		box.addEventListener("scroll", measure, { passive: true });
		const resized = new ResizeObserver(measure);
		resized.observe(box);
		return () => {
			box.removeEventListener("scroll", measure);
			resized.disconnect();
		};
	}, [rowHeight]);
	return [Math.min(range[0], count), Math.min(range[1], count)];
}
function useNarrow() {
	const [narrow, setNarrow] = s(NARROW.matches);
	y(() => {
		const change = () => setNarrow(NARROW.matches);
		NARROW.addEventListener("change", change);
		return () => NARROW.removeEventListener("change", change);
	}, []);
	return narrow;
}
var NARROW = matchMedia("(max-width: 640px)");
// src/parts/list.tsx
var ROW$1 = 32;
var ROW_SMALL = 72;
function List(props) {
	const { name, rows, columns, fields, actions = [] } = props;
	const query = param("q");
	const narrow = useNarrow();
	const order = param("sort") || props.sort;
	const urgent = param("sort") ? void 0 : props.urgent;
	const { ids, characters } = useThrottled(() => sorted(props, query, order, urgent), props.version, [
		query,
		order,
		urgent === void 0,
		rows,
		rows.size
	]);
	const box = _(null);
	const width = useWidth(box);
	const height = narrow ? ROW_SMALL : ROW$1;
	const [from, to] = useWindow(box, ids.length, height, narrow ? 0 : ROW$1);
	const shown = fitting(columns, width, characters);
	const active = useSelection(props, ids, box, height);
	d(() => {
		box.current?.style.setProperty("--columns", shown.map((c) => c.width).join(" "));
	});
	if (rows.size === 0) return a("div", {
		class: "empty",
		children: props.empty
	});
	return a("section", {
		class: "list",
		"aria-label": name,
		children: [
			a(Toolbar, {
				name,
				shown: ids.length,
				all: rows.size,
				query,
				hint: props.hint,
				children: props.tools
			}),
			a("div", {
				class: "scroll",
				ref: box,
				role: "table",
				"aria-label": name,
				"aria-rowcount": ids.length + 1,
				tabIndex: -1,
				children: [
					!narrow && a(Head$1, {
						columns: shown,
						order
					}),
					ids.length === 0 && a("p", {
						class: "nothing",
						children: [
							"No ",
							name,
							" match. Press ",
							a("kbd", { children: "Esc" }),
							" to clear the filter."
						]
					}),
					a("div", {
						class: "rows",
						role: "rowgroup",
						style: { height: `${ids.length * height}px` },
						children: a("div", {
							style: { transform: `translateY(${from * height}px)` },
							children: ids.slice(from, to).map((id, i) => {
								const row = rows.get(id);
								const next = rows.get(ids[from + i + 1] ?? "");
								const last = urgent && row && next && urgent(row) && !urgent(next);
								return a("div", {
									onClick: (e) => row && click(e, id, row),
									tabIndex: props.href ? void 0 : -1,
									role: "row",
									"aria-rowindex": from + i + 2,
									class: `row${id === active.id ? " active" : ""}${last ? " last" : ""}`,
									"data-id": id,
									children: row && (narrow ? a("div", {
										role: "cell",
										class: "small",
										children: [link(id, row), props.small(row)]
									}) : shown.map((c, n) => a("div", {
										role: "cell",
										class: c.right ? "right" : isFlexible(c) ? "wraps" : void 0,
										children: [n === 0 && link(id, row), c.cell(row)]
									}, c.id)))
								}, id);
							})
						})
					})
				]
			}),
			(!narrow || !props.href && rows.has(active.id) && actions.length > 0) && a(Bar, {
				open: !!props.href,
				actions,
				row: rows.get(active.id)
			})
		]
	});
	function click(event, id, row) {
		if (event.target.closest("a,button")) return;
		if (props.href) go(props.href(row));
		else active.set(id);
	}
	function link(id, row) {
		return props.href && a("a", {
			class: "open",
			href: props.href(row),
			"aria-label": props.label?.(row),
			onFocus: () => active.set(id)
		});
	}
	function sorted({ rows, columns, sort }, query, order, urgent) {
		const terms = parseFilter(query);
		const column = columns.find((c) => c.id === order.replace(/^-/, "")) ?? columns.find((c) => c.id === sort.replace(/^-/, ""));
		const sign = order.startsWith("-") ? -1 : 1;
		const name = columns.find((c) => c.id === "name");
		const found = [];
		for (const [id, row] of rows) if (matches(terms, () => fields(row))) found.push({
			id,
			calm: urgent?.(row) ? 0 : 1,
			value: column?.sort?.(row) ?? 0,
			name: name?.sort?.(row) ?? id
		});
		found.sort((a, b) => a.calm - b.calm || compare(a.value, b.value) * sign || compare(a.name, b.name));
		return {
			ids: found.map((f) => f.id),
			characters: found.reduce((most, f) => Math.max(most, String(f.name).length), 0)
		};
	}
}
function Toolbar(props) {
	const input = _(null);
	useKeys("Lists", [{
		key: "/",
		label: "filter",
		run: () => input.current?.focus()
	}, {
		key: "Escape",
		label: "clear the filter",
		run: () => setParams({ q: "" })
	}]);
	const keys = (event) => {
		if (event.key === "Escape") {
			setParams({ q: "" });
			input.current?.blur();
		} else if (event.key === "Enter" || event.key === "ArrowDown") {
			event.preventDefault();
			input.current?.closest(".list")?.querySelector(".row a.open")?.focus();
		}
	};
	return a("div", {
		class: "toolbar",
		children: [
			a("label", {
				class: "filter",
				children: [
					a("svg", {
						viewBox: "0 0 16 16",
						width: "16",
						height: "16",
						"aria-hidden": "true",
						children: a("path", {
							class: "line",
							d: "M11 11l3 3M7 2.500a4.500 4.500 0 1 1 0 9a4.500 4.500 0 0 1 0-9z"
						})
					}),
					a("input", {
						ref: input,
						type: "search",
						value: props.query,
						"aria-label": `Filter ${props.name}`,
						placeholder: props.hint ?? "Filter",
						onInput: (e) => setParams({ q: e.currentTarget.value }),
						onKeyDown: keys,
						autocomplete: "off",
						spellcheck: false
					}),
					a("kbd", {
						"aria-hidden": "true",
						children: "/"
					})
				]
			}),
			a("span", {
				class: "count",
				role: "status",
				children: [props.shown < props.all && `${props.shown.toLocaleString("en")} of `, count(props.all, props.name.replace(/s$/, ""), props.name)]
			}),
			a("span", { class: "space" }),
			props.children
		]
	});
}
function Head$1({ columns, order }) {
	const by = order.replace(/^-/, "");
	const down = order.startsWith("-");
	const click = (c) => setParams({ sort: c.id === by ? down ? c.id : `-${c.id}` : `${c.first === -1 ? "-" : ""}${c.id}` });
	return a("div", {
		role: "row",
		class: "head",
		"aria-rowindex": 1,
		children: columns.map((c) => a("div", {
			role: "columnheader",
			class: c.right ? "right" : void 0,
			"aria-sort": c.id !== by ? void 0 : down ? "descending" : "ascending",
			children: c.sort ? a("button", {
				type: "button",
				"aria-label": c.title || c.id,
				onClick: () => click(c),
				children: [c.title, a("span", {
					"aria-hidden": "true",
					class: "arrow",
					children: c.id === by ? down ? "↓" : "↑" : ""
				})]
			}) : c.title || a("span", {
				class: "spoken",
				children: c.id
			})
		}, c.id))
	});
}
function Bar({ open, actions, row }) {
	return a("div", {
		class: "hints",
		children: [
			a("span", {
				"aria-hidden": "true",
				children: [
					a("kbd", { children: "↑" }),
					a("kbd", { children: "↓" }),
					" move"
				]
			}),
			open && a("span", {
				"aria-hidden": "true",
				children: [a("kbd", { children: "↵" }), " open"]
			}),
			actions.map((a$2) => a("button", {
				type: "button",
				disabled: row === void 0 || !(a$2.when?.(row) ?? true),
				onClick: () => row !== void 0 && a$2.run(row),
				children: [
					a("kbd", {
						"aria-hidden": "true",
						children: a$2.key === "Delete" ? "Del" : a$2.key
					}),
					" ",
					a$2.label
				]
			}, a$2.key)),
			a("span", {
				"aria-hidden": "true",
				children: [a("kbd", { children: "?" }), " all keys"]
			})
		]
	});
}
function useSelection(props, ids, box, height) {
	const [id, set] = s("");
	const focus = _("");
	const move = (step) => {
		const at = ids.indexOf(id);
		const next = ids[Math.max(0, Math.min(ids.length - 1, at < 0 ? step > 0 ? 0 : ids.length - 1 : at + step))];
		if (next === void 0 || !box.current) return;
		focus.current = next;
		reveal(box.current, ids.indexOf(next), height);
		set(next);
	};
	d(() => {
		if (!focus.current) return;
		const row = box.current?.querySelector(`[data-id="${CSS.escape(focus.current)}"]`);
		if (!row) return;
		focus.current = "";
		(row.querySelector("a.open") ?? row).focus({ preventScroll: true });
	});
	const page = Math.max(1, Math.floor((box.current?.clientHeight ?? 0) / height) - 2);
	const selected = () => props.rows.get(id);
	useKeys("Lists", [
		{
			key: "j",
			label: "next row",
			run: () => move(1)
		},
		{
			key: "k",
			label: "previous row",
			run: () => move(-1)
		},
		{
			key: "ArrowDown",
			run: () => move(1)
		},
		{
			key: "ArrowUp",
			run: () => move(-1)
		},
		{
			key: "PageDown",
			run: () => move(page)
		},
		{
			key: "PageUp",
			run: () => move(-page)
		},
		{
			key: "Home",
			run: () => move(-1e400)
		},
		{
			key: "End",
			run: () => move(1e400)
		},
		{
			key: "Enter",
			label: "open",
			run: () => {
				const row = selected();
				if (row && props.href) go(props.href(row));
			}
		},
		...(props.actions ?? []).map((a) => ({
			key: a.key,
			label: a.label,
			run: () => {
				const row = selected();
				if (row && (a.when?.(row) ?? true)) a.run(row);
			}
		}))
	]);
	return {
		id,
		set
	};
}
function reveal(box, index, height) {
	const head = box.querySelector(".head")?.offsetHeight ?? 0;
	const top = index * height;
	const room = box.clientHeight - head;
	if (top < box.scrollTop) box.scrollTop = top;
	else if (top + height > box.scrollTop + room) box.scrollTop = top + height - room;
}
function useWidth(element) {
	const [width, setWidth] = s(innerWidth);
	y(() => {
		if (!element.current) return;
		const resized = new ResizeObserver(([entry]) => setWidth(Math.round(entry?.contentRect.width ?? 0)));
		resized.observe(element.current);
		return () => resized.disconnect();
	}, [element.current]);
	return width;
}
// src/parts/pending.tsx
function Pending({ error }) {
	return error ? a("div", {
		class: "empty",
		children: a("p", {
			class: "error",
			role: "alert",
			children: error
		})
	}) : a("div", {
		class: "empty",
		"aria-busy": "true"
	});
}
function Stale({ error }) {
	return error ? a("p", {
		class: "notice bad",
		role: "alert",
		children: ["This may be out of date: ", error]
	}) : null;
}
var READER = {
	pause: 5e3,
	read: async (path, signal) => {
		const log = {
			requests: [],
			missing: ""
		};
		await stream(path, (value) => {
			const line = value;
			if ("Error" in line) log.missing = line.Error;
			else log.requests.push(line);
		}, signal);
		return log;
	}
};
function useRequests(host) {
	return usePolled(isAdmin() && host !== void 0 ? `/skep/v1/entry/logs?tail=500&host=${encodeURIComponent(host)}` : void 0, READER);
}
var took = ({ Duration }) => Duration < 1e7 ? `${(Duration / 1e3).toFixed(Duration < 1e4 ? 1 : 0)} ms` : `${Math.round(Duration / 1e6)} s`;
var target = (r) => `${r.Method} ${r.Host}${r.Path}`;
var Status$1 = ({ request: r }) => a($, { children: [
	a(Mark, {
		kind: isError(r) ? "failed" : r.Status >= 400 ? "waiting" : "done",
		label: ""
	}),
	" ",
	r.Status
] });
var COLUMNS$7 = [
	{
		id: "time",
		title: "Time",
		width: "6rem",
		first: -1,
		cell: (r) => a(Ago, { time: r.Time }),
		sort: (r) => r.Time
	},
	{
		id: "status",
		title: "Status",
		width: "4rem",
		first: -1,
		cell: (r) => a(Status$1, { request: r }),
		sort: (r) => r.Status
	},
	{
		id: "request",
		title: "Request",
		width: "minmax(12rem, 5fr)",
		cell: (r) => a("span", {
			title: target(r),
			children: target(r)
		}),
		sort: (r) => r.Path
	},
	{
		id: "took",
		title: "Took",
		width: "5rem",
		right: true,
		first: -1,
		cell: took,
		sort: (r) => r.Duration
	},
	{
		id: "task",
		title: "Task",
		width: "minmax(7rem, 1fr)",
		drop: 1,
		cell: (r) => r.Task ?? a("span", {
			class: "faint",
			children: "none"
		}),
		sort: (r) => r.Task ?? ""
	},
	{
		id: "node",
		title: "Entry node",
		width: "minmax(6rem, 1fr)",
		drop: 3,
		cell: (r) => r.Node,
		sort: (r) => r.Node
	},
	{
		id: "client",
		title: "Client",
		width: "minmax(8rem, 1fr)",
		drop: 2,
		cell: (r) => r.Client,
		sort: (r) => r.Client
	}
];
function Requests({ address, addresses, service, logs }) {
	const { value, error } = useRequests(address.startsWith("*") ? "" : hostOf(address));
	const rows = A(() => new Map(byAddress(value?.requests ?? [], addresses).get(address)?.map((r) => [`${r.Time} ${r.Node}`, r])), [
		value,
		address,
		addresses
	]);
	if (!isAdmin()) return a("div", {
		class: "empty",
		children: a("p", {
			class: "soft",
			children: "Only admins see requests."
		})
	});
	if (!value) return a(Pending, { error });
	const scope = logs === "all" ? "" : logs === "off" ? "The log is turned off." : "Only errors are logged.";
	return a($, { children: [
		a(Stale, { error }),
		value.missing && a("p", {
			class: "notice d-break",
			role: "note",
			children: withNames(value.missing, store.Nodes)
		}),
		a(List, {
			name: "requests",
			rows,
			version: 0,
			columns: COLUMNS$7,
			sort: "-time",
			hint: "Filter: path, status:502",
			tools: a("span", {
				class: "soft",
				children: scope
			}),
			fields: (r) => ({
				name: target(r),
				status: String(r.Status),
				task: r.Task ?? "",
				node: r.Node,
				client: r.Client
			}),
			small: (r) => a($, { children: [a("span", {
				class: "line1",
				children: [a(Status$1, { request: r }), a("b", { children: [
					r.Method,
					" ",
					r.Path
				] })]
			}), a("span", {
				class: "line2",
				children: [
					a(Ago, { time: r.Time }),
					" · ",
					took(r),
					" · ",
					r.Task ?? "no task",
					" · ",
					r.Client
				]
			})] }),
			empty: a($, { children: [a("h2", { children: "No logged requests" }), scope && a($, { children: [a("p", { children: [scope, " To log all requests:"] }), a(Copy, { text: skep("service", "update", "--label-add", "skep.host.log=all", service) })] })] })
		})
	] });
}
// src/hosts/screen.tsx
var RECENT = 3600;
function withErrors(rows, log) {
	if (!log) return rows;
	const recent = log.requests.filter((r) => now() - seconds(r.Time) < RECENT);
	const errors = byAddress(recent.filter(isError), new Set(rows.map((r) => r.address)));
	const more = log.missing || recent.length >= 500 ? "+" : "";
	return rows.map((r) => r.logs === "off" ? r : {
		...r,
		errors: `${errors.get(r.address)?.length ?? 0}${more}`
	});
}
var errorCount = (r) => parseInt(r.errors ?? "0", 10);
var canRenew = (r) => !!r.host?.ExpiresAt && !r.host.OwnCertificate;
var maintain = (r) => openDialog(`Maintenance of ${r.service}`, (close) => a(Maintenance, {
	row: r,
	close
}));
var stateText = (r) => r.obstacle || (r.host?.RedirectsTo ? `redirects to ${r.host.RedirectsTo}` : r.asleep ? "sleeps; a request starts it" : isOnlyPlain(r) ? "HTTP only" : "");
var State$1 = ({ row }) => a("span", {
	class: row.obstacle ? row.kind : "soft",
	children: stateText(row)
});
var Certificate = ({ row: { certificate: c } }) => a("span", {
	class: c && c.kind !== "running" ? c.kind : "soft",
	children: c?.text ?? "shown to admins"
});
var RowMark = ({ row }) => a(Mark, {
	kind: row.kind,
	label: row.obstacle || (row.certificate?.text ?? "certificate unknown")
});
var COLUMNS$6 = [
	{
		id: "state",
		title: "",
		width: "16px",
		cell: (r) => a(RowMark, { row: r }),
		sort: (r) => SEVERITY.indexOf(r.kind)
	},
	{
		id: "name",
		title: "Host name",
		width: "minmax(11rem, 3fr)",
		cell: (r) => a("b", { children: a(HostLink, {
			address: r.address,
			plain: isOnlyPlain(r)
		}) }),
		sort: (r) => r.address
	},
	{
		id: "service",
		title: "Service",
		width: "minmax(8rem, 2fr)",
		drop: 1,
		cell: (r) => a("a", {
			href: href("services", r.service),
			children: r.service
		}),
		sort: (r) => r.service
	},
	{
		id: "tasks",
		title: "Tasks",
		width: "3.5rem",
		right: true,
		drop: 2,
		cell: (r) => r.host?.Tasks
	},
	{
		id: "errors",
		title: "Errors, 1 h",
		width: "5.5rem",
		right: true,
		first: -1,
		drop: 1,
		cell: (r) => a("span", {
			class: errorCount(r) > 0 ? "failed" : "faint",
			children: r.errors ?? "–"
		}),
		sort: errorCount
	},
	{
		id: "condition",
		title: "State",
		width: "minmax(8rem, 2fr)",
		cell: (r) => a(State$1, { row: r }),
		sort: stateText
	},
	{
		id: "certificate",
		title: "Certificate",
		width: "minmax(11rem, 3fr)",
		cell: (r) => a(Certificate, { row: r }),
		sort: (r) => r.host?.ExpiresAt ?? ""
	}
];
var ACTIONS$3 = [{
	key: "m",
	label: "maintenance",
	run: maintain
}, {
	key: "r",
	label: "renew",
	run: renew,
	when: canRenew
}];
function Hosts() {
	const { value, error, entry } = useHosts();
	const log = useRequests(value?.length ? "" : void 0);
	const rows = A(() => new Map(withErrors(value ?? [], log.error ? void 0 : log.value).map((r) => [`${r.address} ${r.service}`, r])), [
		value,
		log.value,
		log.error
	]);
	if (!value) return a(Pending, { error });
	return a($, { children: [
		a(Stale, { error }),
		a(Problems, { entry }),
		a(List, {
			name: "host names",
			rows,
			version: 0,
			columns: COLUMNS$6,
			sort: "name",
			urgent: (r) => bad(r.kind),
			actions: mayChange() ? ACTIONS$3 : [],
			href: hostHref,
			label: (r) => `Details of ${r.address}`,
			fields: (r) => ({
				name: r.address,
				service: r.service,
				state: bad(r.kind) ? "bad" : "ok"
			}),
			hint: "Filter: name, service:web, state:bad",
			small: (r) => a($, { children: [a("span", {
				class: "line1",
				children: [
					a(RowMark, { row: r }),
					a("b", { children: r.address }),
					errorCount(r) > 0 && a("span", {
						class: "failed",
						children: ["errors: ", r.errors]
					})
				]
			}), a("span", {
				class: "line2",
				children: [
					r.service,
					" · ",
					r.obstacle ? a(State$1, { row: r }) : a(Certificate, { row: r })
				]
			})] }),
			empty: a($, { children: [
				a("h2", { children: "No service has a host name" }),
				a("p", { children: "To add one:" }),
				a(Copy, { text: "skep service update --label-add skep.host=app.example.com SERVICE" })
			] })
		})
	] });
}
function Problems({ entry }) {
	const notes = entry ? entryProblems(entry, now()) : [];
	return notes.length > 0 ? a("ul", {
		class: "notice bad d-notes",
		"aria-label": "Problems",
		tabIndex: 0,
		children: notes.map((note, i) => a("li", { children: note }, i))
	}) : null;
}
function HostScreen({ address }) {
	useStore("Managers");
	const { value, error, entry } = useHosts();
	const addresses = A(() => new Set(value?.map((r) => r.address)), [value]);
	if (!value) return a(Pending, { error });
	const row = value.find((r) => r.address === address);
	if (!row) return a("div", {
		class: "empty",
		children: [a("h1", { children: ["No service has the host name ", address] }), a("p", { children: a("a", {
			href: href("hosts"),
			children: "All host names"
		}) })]
	});
	return a($, { children: [
		a(Stale, { error }),
		a(Title, {
			kind: row.kind,
			state: row.obstacle || (row.certificate?.text ?? "certificate unknown"),
			name: address,
			note: stateText(row),
			children: isAdmin() && a("fieldset", {
				class: "buttons d-below",
				disabled: !mayChange(),
				"aria-label": "Actions",
				children: [a("button", {
					type: "button",
					onClick: () => maintain(row),
					children: [row.maintenance ? "End" : "Begin", " maintenance…"]
				}), a("button", {
					type: "button",
					disabled: !canRenew(row),
					onClick: () => renew(row),
					children: "Renew…"
				})]
			})
		}),
		a(Facts$1, { facts: [
			["Site", a(HostLink, {
				address,
				plain: isOnlyPlain(row)
			})],
			["Service", a("a", {
				href: href("services", row.service),
				children: row.service
			})],
			["Tasks", row.host?.Tasks],
			["Certificate", a(Certificate, { row })]
		] }),
		a(Problems, { entry: entry && row.host && {
			...entry,
			Hosts: [row.host]
		} }),
		a(Requests, {
			address,
			addresses,
			service: row.service,
			logs: row.logs
		})
	] });
}
function renew({ host }) {
	const name = host?.Host ?? "";
	confirmAction({
		title: `Renew the certificate of ${name}?`,
		label: "Renew",
		command: skep("entry", "renew", name),
		children: a("p", { children: "The certificate and its private key are replaced. The former certificate is not revoked." }),
		run: async () => {
			await call("POST", "/skep/v1/entry/renew", { Hosts: [name] });
			refresh();
			toast(`A new certificate for ${name} is requested.`);
		}
	});
}
function Maintenance({ row, close }) {
	const [config, setConfig] = s("");
	const run = async () => {
		await change$1(row.service, (spec) => withLabel(spec, MAINTENANCE, config));
		refresh();
		toast(`The maintenance of ${row.service} has ${config ? "begun" : "ended"}.`);
	};
	if (row.maintenance) return a(Confirm, {
		title: `End the maintenance of ${row.service}?`,
		label: "End maintenance",
		close,
		run,
		command: skep("service", "update", "--label-rm", MAINTENANCE, row.service),
		children: a("p", { children: "Requests reach the service again." })
	});
	return a(Confirm, {
		title: `Begin maintenance of ${row.service}?`,
		label: "Begin maintenance",
		close,
		run,
		disabled: !config,
		command: skep("service", "update", "--label-add", `${MAINTENANCE}=${config || "CONFIG"}`, row.service),
		children: [
			a("p", { children: [
				"All requests for the host names of ",
				row.service,
				" get status 503 with the contents of a config. The containers continue to run."
			] }),
			a("label", {
				class: "field",
				children: [a("span", { children: "Config with the page" }), a("select", {
					value: config,
					onChange: (e) => setConfig(e.currentTarget.value),
					children: [a("option", {
						value: "",
						children: "Choose…"
					}), [...store.Configs.values()].map((c) => a("option", {
						value: c.Name,
						children: c.Name
					}, c.ID))]
				})]
			}),
			a("p", {
				class: "soft",
				children: ["To create one: ", a("code", { children: "skep config create maintenance page.html" })]
			})
		]
	});
}
// src/parts/tabs.tsx
function Tabs({ name, tabs, children }) {
	const open = tabs.find((t) => t.id === param("tab")) ?? tabs[0];
	const select = (tab) => tab && setParams({
		tab: tab === tabs[0] ? "" : tab.id,
		q: "",
		sort: ""
	});
	const keys = (event) => {
		const step = event.key === "ArrowRight" ? 1 : event.key === "ArrowLeft" ? -1 : 0;
		if (!step || !open) return;
		event.preventDefault();
		select(tabs[(tabs.indexOf(open) + step + tabs.length) % tabs.length]);
		const list = event.currentTarget;
		requestAnimationFrame(() => list.querySelector("[aria-selected=true]")?.focus());
	};
	return a($, { children: [a("div", {
		class: "tabs",
		role: "tablist",
		"aria-label": name,
		onKeyDown: keys,
		children: [
			tabs.map((t) => a("button", {
				type: "button",
				role: "tab",
				id: `tab-${t.id}`,
				"aria-selected": t === open,
				"aria-controls": "tab-content",
				tabIndex: t === open ? 0 : -1,
				onClick: () => select(t),
				children: [t.title, t.count !== void 0 && a("span", {
					class: "number",
					children: t.count.toLocaleString("en")
				})]
			}, t.id)),
			a("span", { class: "space" }),
			children
		]
	}), a("div", {
		class: "panel",
		role: "tabpanel",
		id: "tab-content",
		"aria-labelledby": `tab-${open?.id}`,
		children: open?.content()
	}, open?.id)] });
}
// src/parts/spark.tsx
var WIDTH = 48;
var HEIGHT = 16;
function Spark({ values }) {
	if (values.length < 3) return null;
	const top = Math.max(.1, 1.25 * Math.max(...values));
	const points = values.map((v, i) => `${(i / (values.length - 1) * WIDTH).toFixed(1)},${(15 - v / top * 14).toFixed(1)}`);
	return a("svg", {
		class: "spark",
		width: WIDTH,
		height: HEIGHT,
		viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
		"aria-hidden": "true",
		children: a("polyline", { points: points.join(" ") })
	});
}
// src/screens/services.tsx
var COLUMNS$5 = [
	{
		id: "state",
		title: "",
		width: "16px",
		cell: (s) => a(Mark, { kind: store.summary(s.ID).kind }),
		sort: (s) => SEVERITY.indexOf(store.summary(s.ID).kind)
	},
	{
		id: "name",
		title: "Name",
		width: "minmax(10rem, 2.5fr)",
		cell: (s) => a("b", { children: s.Name }),
		sort: (s) => s.Name
	},
	{
		id: "replicas",
		title: "Replicas",
		width: "4.5rem",
		right: true,
		first: -1,
		cell: (s) => a(Replicas, { summary: store.summary(s.ID) }),
		sort: (s) => store.summary(s.ID).target
	},
	{
		id: "condition",
		title: "State",
		width: "minmax(14rem, 7fr)",
		cell: (s) => a(Condition, { service: s }),
		sort: (s) => trouble(store.summary(s.ID)) || "~"
	},
	{
		id: "updated",
		title: "Last update",
		width: "6rem",
		first: -1,
		drop: 2,
		cell: (s) => a(Ago, { time: s.Updated }),
		sort: (s) => s.Updated ?? 0
	},
	{
		id: "image",
		title: "Image",
		width: "minmax(9rem, 2fr)",
		drop: 4,
		cell: (s) => a("span", {
			class: "soft",
			children: s.Image
		}),
		sort: (s) => s.Image ?? ""
	},
	{
		id: "ports",
		title: "Ports",
		width: "minmax(6rem, 1fr)",
		drop: 5,
		cell: (s) => (s.Ports ?? []).map((p) => p.replace("/tcp", "")).join(", "),
		sort: (s) => s.Ports?.[0] ?? ""
	},
	{
		id: "cpu",
		title: "CPU",
		width: "7.5rem",
		right: true,
		first: -1,
		drop: 3,
		cell: (s) => a(Cpu, { id: s.ID }),
		sort: (s) => store.usage(s.ID)?.[0] ?? -1
	},
	{
		id: "memory",
		title: "Memory",
		width: "4.5rem",
		right: true,
		first: -1,
		drop: 3,
		cell: (s) => a(Memory, { id: s.ID }),
		sort: (s) => store.usage(s.ID)?.[1] ?? -1
	}
];
var ACTIONS$2 = [
	{
		key: "s",
		label: "scale",
		run: (s) => scaleService(s),
		when: canScale
	},
	{
		key: "u",
		label: "update",
		run: (s) => updateImage(s)
	},
	{
		key: "r",
		label: "roll back",
		run: rollBack,
		when: (s) => !!s.CanRollBack
	},
	{
		key: "x",
		label: "shell",
		run: shell
	}
];
var VIEWS = [{
	key: "l",
	label: "logs",
	run: (s) => go(`${href("services", s.Name)}?tab=logs`)
}, {
	key: "w",
	label: "why",
	run: (s) => go(`${href("services", s.Name)}?tab=why`)
}];
function Services({ rows = store.Services }) {
	const version = useStore("Services", "Tasks", "Load");
	return a(List, {
		name: "services",
		rows,
		version,
		columns: COLUMNS$5,
		sort: "name",
		urgent: (s) => bad(store.summary(s.ID).kind),
		href: (s) => href("services", s.Name),
		label: (s) => s.Name,
		actions: mayChange() ? [...VIEWS, ...ACTIONS$2] : VIEWS,
		fields: (s) => ({
			name: s.Name,
			stack: s.Stack ?? "",
			image: s.Image ?? "",
			port: s.Ports ?? [],
			state: states(store.summary(s.ID))
		}),
		hint: "Filter: name, state:bad, stack:shop",
		small: (s) => a(Small, { service: s }),
		empty: a(FirstService, {})
	});
}
function states(s) {
	return [
		WORDS$3[s.kind],
		bad(s.kind) ? "bad" : "ok",
		s.update ? "updating" : ""
	];
}
function Replicas({ summary }) {
	return a("span", {
		class: summary.running < summary.target ? "strong" : void 0,
		children: [
			summary.running,
			"/",
			summary.target
		]
	});
}
function Cpu({ id }) {
	const usage = store.usage(id);
	return usage ? a($, { children: [
		a(Spark, { values: store.history.get(id) ?? [] }),
		" ",
		a("span", {
			class: "figure",
			children: percent(usage[0])
		})
	] }) : a("span", {
		class: "faint",
		children: "–"
	});
}
function Memory({ id }) {
	const usage = store.usage(id);
	return usage ? a($, { children: bytes(usage[1]) }) : a("span", {
		class: "faint",
		children: "–"
	});
}
function Condition({ service }) {
	const s = store.summary(service.ID);
	const reason = trouble(s);
	if (s.update) return a(News, { service });
	return reason ? a("span", {
		class: s.kind,
		title: reason,
		children: reason
	}) : a(ListedTraits, { id: service.ID });
}
function News({ service }) {
	const s = store.summary(service.ID);
	if (!s.update) return null;
	const word = s.update.paused ? "update paused" : s.update.back ? "rolling back" : "updating";
	return a("span", {
		class: "news",
		children: [a("progress", {
			value: s.update.done,
			max: s.target || 1,
			"aria-label": word
		}), a("span", {
			class: s.update.paused ? "failed" : "starting",
			children: [
				word,
				", ",
				s.update.done,
				" of ",
				s.target
			]
		})]
	});
}
function Small({ service }) {
	const s = store.summary(service.ID);
	return a($, { children: [a("span", {
		class: "line1",
		children: [
			a(Mark, { kind: s.kind }),
			a("b", { children: service.Name }),
			a(Replicas, { summary: s })
		]
	}), a("span", {
		class: "line2",
		children: s.update ? a(News, { service }) : bad(s.kind) ? a("span", {
			class: s.kind,
			children: trouble(s)
		}) : a(ListedTraits, {
			id: service.ID,
			fallback: service.Image
		})
	})] });
}
// src/charts/timeline.tsx
var PERIOD = 86400;
var REFRESH$1 = 3e4;
var MAX$2 = 30;
function useTimeline(type, id, name, version) {
	const [found, setFound] = s([]);
	y(() => {
		const abort = new AbortController();
		const load = () => {
			const next = [];
			const filters = encodeURIComponent(JSON.stringify({ [type]: [id, name] }));
			const add = (line) => {
				const event = line;
				if (concerns(event, type, id, name)) next.unshift(happening(event));
			};
			const range = `since=${(now() - PERIOD).toFixed(3)}&until=${now().toFixed(3)}`;
			stream(`/skep/v1/timeline?${range}&filters=${filters}`, add, abort.signal).then(() => setFound(next), () => {});
		};
		load();
		const timer = setInterval(() => {
			if (!document.hidden) load();
		}, REFRESH$1);
		return () => {
			clearInterval(timer);
			abort.abort();
		};
	}, [
		type,
		id,
		name,
		version
	]);
	return found;
}
function useMarks(events) {
	return A(() => events.filter((e) => e.mark).map((e) => ({
		time: e.time,
		text: e.mark
	})).reverse(), [events]);
}
function Timeline({ events }) {
	if (events.length === 0) return null;
	return a("figure", {
		class: "d-figure",
		children: [
			a("figcaption", { children: "What has happened" }),
			a("table", {
				class: "d-changes",
				"aria-label": "What has happened",
				children: a("tbody", { children: events.slice(0, MAX$2).map((e) => a("tr", { children: [a("th", {
					scope: "row",
					children: a(Ago, { time: e.time })
				}), a("td", { children: [
					a(Mark, {
						kind: e.kind,
						label: ""
					}),
					" ",
					e.text,
					" ",
					e.client && a("span", {
						class: "faint",
						children: ["by ", e.client]
					})
				] })] }, `${e.time} ${e.text}`)) })
			}),
			events.length > MAX$2 && a("p", {
				class: "soft",
				children: [
					events.length - MAX$2,
					" earlier ones: ",
					a("code", { children: "skep events --swarm --since 24h --until 0s" })
				]
			})
		]
	});
}
// src/charts/load.tsx
var REFRESH = 3e4;
function ServiceLoad({ service }) {
	const [limit, setLimit] = s();
	y(() => {
		const abort = new AbortController();
		inspect(service.ID, abort.signal).then(({ Spec }) => {
			const of = (name) => Number(at(Spec, "TaskTemplate", "Resources", "Limits", name) ?? 0);
			setLimit({
				cpu: of("NanoCPUs") / 1e9,
				memory: of("MemoryBytes")
			});
		}, () => {});
		return () => abort.abort();
	}, [service.ID, service.Version]);
	const events = useTimeline("service", service.ID, service.Name, service.Version);
	const changes = useMarks(events);
	const extras = A(() => ({
		...limit ? { limit } : {},
		changes
	}), [limit, changes]);
	return a(Load, {
		query: `service=${service.ID}`,
		extras,
		children: a(Timeline, { events })
	});
}
function NodeLoad({ node }) {
	const events = useTimeline("node", node.ID, node.Name, node.State);
	const changes = useMarks(events);
	const extras = A(() => ({ changes }), [changes]);
	return a(Load, {
		query: `node=${node.ID}`,
		extras,
		children: a(Timeline, { events })
	});
}
function Load({ query, extras, children }) {
	const [history, setHistory] = s();
	const [error, setError] = s("");
	y(() => {
		const abort = new AbortController();
		const load = () => get(`/skep/v1/load?${query}`, abort.signal).then((next) => {
			setHistory(next);
			setError("");
		}, (cause) => abort.signal.aborted || setError(String(cause.message ?? cause)));
		load();
		const timer = setInterval(() => {
			if (!document.hidden) load();
		}, REFRESH);
		return () => {
			clearInterval(timer);
			abort.abort();
		};
	}, [query]);
	if (error && !history) return a("div", {
		class: "d-page",
		children: [a("p", {
			class: "error",
			role: "alert",
			children: ["The charts are missing: ", error]
		}), children]
	});
	if (!history) return a("div", {
		class: "d-page",
		"aria-busy": "true"
	});
	if (!history.Series.some((s) => s.Cpu?.some((v) => v !== null))) return a("div", {
		class: "empty",
		children: [a("h2", { children: "No figures yet" }), a("p", {
			class: "soft",
			children: "The nodes record the load from now on. The first figures arrive within a minute."
		})]
	});
	return a("div", {
		class: "d-page d-wide",
		children: [
			a(Figure, {
				title: "CPU",
				kind: "cpu",
				history,
				extras
			}),
			a(Figure, {
				title: "Memory",
				kind: "memory",
				history,
				extras
			}),
			children
		]
	});
}
function Figure({ title, kind, history, extras }) {
	const box = _(null);
	const chart = _(void 0);
	const latest = _({
		history,
		extras
	});
	latest.current = {
		history,
		extras
	};
	const [error, setError] = s("");
	y(() => {
		let ended = false;
		again(() => __vitePreload(() => import("./charts.js"), [])).then(({ plot }) => {
			if (!ended && box.current) chart.current = plot(box.current, title, kind, latest.current.history, () => latest.current.extras);
		}, () => setError("The charts could not be loaded. Reload the page."));
		return () => {
			ended = true;
			chart.current?.end();
		};
	}, [kind]);
	y(() => chart.current?.set(history), [history]);
	y(() => chart.current?.draw(), [extras]);
	const limit = extras.limit?.[kind];
	const note = extras.target ? `target: ${FORMATS[kind](extras.target)}${kind === "cpu" ? " of a core" : ""}` : limit ? `limit of a task: ${FORMATS[kind](limit)}` : kind === "cpu" ? "100% is one core" : "";
	return a("figure", {
		class: "d-figure",
		children: [
			a("figcaption", { children: [title, note && a("span", {
				class: "soft d-plain",
				children: [" · ", note]
			})] }),
			error && a("p", {
				class: "error",
				role: "alert",
				children: error
			}),
			a("div", { ref: box })
		]
	});
}
// src/logs/line.ts
var LEVELS = [
	"error",
	"warn",
	"info",
	"debug"
];
var WORDS$2 = {
	panic: "error",
	fatal: "error",
	critical: "error",
	crit: "error",
	emerg: "error",
	alert: "error",
	error: "error",
	err: "error",
	warning: "warn",
	warn: "warn",
	notice: "info",
	info: "info",
	information: "info",
	log: "info",
	debug: "debug",
	trace: "debug",
	verbose: "debug"
};
var HEAD = 120;
var FIELD = /"?(?:level|lvl|severity|loglevel)"?\s*[=:]\s*"?([a-z]+|\d+)/i;
var WORD = /(?:^|[[(|<])(?:panic|fatal|critical|crit|emerg|error|err|warning|warn|notice|info|debug|trace|verbose)(?=$|[\s\])|>:])|\s(?:panic|fatal|critical|crit|emerg|error|err|warning|warn|notice|info|debug|trace|verbose)(?=:)/i;
var CAPITALS = /\b(FATAL|CRITICAL|ERROR|WARNING|WARN|NOTICE|INFO|DEBUG|TRACE)\b/;
function numeric(value) {
	if (value < 8) return value <= 3 ? "error" : value === 4 ? "warn" : value <= 6 ? "info" : "debug";
	return value >= 50 ? "error" : value >= 40 ? "warn" : value >= 30 ? "info" : "debug";
}
function levelOf(line) {
	const text = line.startsWith("{") ? line : plain(line.length > 240 ? line.slice(0, 240) : line).slice(0, HEAD);
	const field = FIELD.exec(text)?.[1]?.toLowerCase();
	if (field) return /^\d/.test(field) ? numeric(Number(field)) : WORDS$2[field];
	const word = CAPITALS.exec(text)?.[0] ?? WORD.exec(text.slice(0, 60))?.[0];
	return word ? WORDS$2[word.replace(/\W/g, "").toLowerCase()] : void 0;
}
var ESCAPES = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[@-Z\\^_])/g;
function plain(line) {
	return line.includes("\x1B") ? line.replace(ESCAPES, "") : line;
}
function parsed(line) {
	const start = line.indexOf("{");
	if (start < 0 || !line.trimEnd().endsWith("}")) return void 0;
	try {
		const value = JSON.parse(line.slice(start));
		return value && typeof value === "object" && !Array.isArray(value) ? value : void 0;
	} catch {
		return;
	}
}
function expanded(line, width) {
	const object = parsed(line);
	return (object ? JSON.stringify(object, null, 2).split("\n") : [plain(line)]).flatMap((l) => {
		const parts = [];
		for (let at = 0; at < l.length || at === 0; at += width) parts.push(l.slice(at, at + width));
		return parts;
	});
}
var CLOCK = new Intl.DateTimeFormat("en-GB", {
	hour: "2-digit",
	minute: "2-digit",
	second: "2-digit"
});
function clock$1(time) {
	const date = Date.parse(`${time.slice(0, 23)}Z`);
	return Number.isNaN(date) ? "" : CLOCK.format(date);
}
// src/logs/filter.ts
var RANK = {
	error: 0,
	warn: 1,
	info: 2,
	debug: 3
};
function expression(text) {
	if (!text) return void 0;
	try {
		return new RegExp(text, /\p{Lu}/u.test(text.replace(/\\./g, "")) ? "u" : "iu");
	} catch {
		try {
			return new RegExp(text, "i");
		} catch (error) {
			return error instanceof Error ? error : new Error(String(error));
		}
	}
}
function lineTest(pattern, level) {
	if (!pattern && !level) return void 0;
	return (line) => (!pattern || pattern.test(plain(line.Line))) && (!level || RANK[levelOf(line.Line) ?? "info"] <= RANK[level]);
}
function marked(text, pattern) {
	if (!pattern) return [text];
	const out = [];
	let from = 0;
	for (const match of text.matchAll(new RegExp(pattern.source, `${pattern.flags}g`))) {
		if (!match[0]) continue;
		out.push(text.slice(from, match.index), match[0]);
		from = match.index + match[0].length;
		if (out.length > 100) break;
	}
	out.push(text.slice(from));
	return out;
}
// src/logs/feed.ts
var TAIL = 500;
var PAUSES = [
	250,
	1e3,
	3e3,
	1e4
];
var OVERLAP = 1e4;
function skipped(count, after) {
	return {
		Time: after,
		Service: "",
		Task: "",
		Line: `… ${count.toLocaleString("en")} lines were skipped: they arrived faster than this connection can carry them …`
	};
}
var Seen = class {
	#last = new Map();
	#before = new Map();
	take(line) {
		const old = this.#before.get(line.Task);
		if (old !== void 0) {
			if (line.Time <= old) return false;
			this.#before.delete(line.Task);
		}
		this.#last.set(line.Task, line.Time);
		return true;
	}
	again() {
		const latest = [...this.#last.values()].reduce((a, b) => a > b ? a : b, "");
		if (!latest) return "";
		const from = new Date(Date.parse(`${latest.slice(0, 23)}Z`) - OVERLAP).toISOString();
		for (const [task, time] of this.#last) if (time < from) this.#last.delete(task);
		this.#before = new Map(this.#last);
		return from;
	}
};
function follow(of, onLine, onState) {
	const seen = new Seen();
	let attempt = 0;
	let timer = 0;
	let ended = false;
	let socket;
	let last = "";
	const open = () => {
		const since = seen.again();
		const from = since ? `since=${encodeURIComponent(since)}` : `tail=${TAIL}`;
		let error = "";
		const ws = lineSocket(`/skep/v1/logs?of=${of.map(encodeURIComponent).join(",")}&follow=1&${from}`, (value) => {
			const line = value;
			if (line.Error) error = line.Error;
			else attempt = 0;
			if (line.Dropped) onLine(skipped(line.Dropped, last));
			if (typeof line.Line !== "string" || typeof line.Time !== "string") return;
			line.Time = line.Time.replace(/Z$/, "");
			last = line.Time;
			if (seen.take(line)) onLine(line);
		});
		socket = ws;
		ws.addEventListener("open", () => onState({ state: "live" }));
		ws.addEventListener("close", () => {
			if (ended) return;
			onState({
				state: "lost",
				...error ? { error } : {}
			});
			timer = window.setTimeout(open, PAUSES[Math.min(attempt, PAUSES.length - 1)]);
			attempt += 1;
		});
	};
	onState({ state: "connecting" });
	open();
	return () => {
		ended = true;
		clearTimeout(timer);
		socket?.close();
	};
}
// src/logs/buffer.ts
var MAX_REORDER = 5e3;
var LogBuffer = class {
	#lines;
	#size;
	start = 0;
	end = 0;
	#test;
	#matches = [];
	#first = 0;
	constructor(size) {
		this.#size = size;
		this.#lines = new Array(size);
	}
	get length() {
		return this.#test ? this.#matches.length - this.#first : this.end - this.start;
	}
	get filtered() {
		return this.#test !== void 0;
	}
	numberAt(index) {
		return this.#test ? this.#matches[this.#first + index] ?? -1 : this.start + index;
	}
	indexOf(number) {
		let [low, high] = [0, this.length];
		while (low < high) {
			const middle = low + high >> 1;
			if (this.numberAt(middle) < number) low = middle + 1;
			else high = middle;
		}
		return low < this.length && this.numberAt(low) === number ? low : -1;
	}
	line(number) {
		return number >= this.start && number < this.end ? this.#lines[number % this.#size] : void 0;
	}
	at(index) {
		return this.line(this.numberAt(index));
	}
	add(lines) {
		if (lines.length === 0) return;
		const batch = [...lines].sort(byTime);
		const late = this.#takeAfter(batch[0]?.Time ?? "");
		for (const line of late.length > 0 ? merge(late, batch) : batch) this.#push(line);
		this.#trim();
	}
	setTest(test) {
		this.#test = test;
		this.#matches = [];
		this.#first = 0;
		if (!test) return;
		for (let n = this.start; n < this.end; n += 1) {
			const line = this.#lines[n % this.#size];
			if (line && test(line)) this.#matches.push(n);
		}
	}
	clear() {
		this.start = this.end;
		this.#matches = [];
		this.#first = 0;
		this.#lines.fill(void 0);
	}
	#push(line) {
		this.#lines[this.end % this.#size] = line;
		if (this.#test?.(line)) this.#matches.push(this.end);
		this.end += 1;
		if (this.end - this.start > this.#size) this.start += 1;
	}
	#trim() {
		while (this.#first < this.#matches.length && (this.#matches[this.#first] ?? 0) < this.start) this.#first += 1;
		if (this.#first < this.#size) return;
		this.#matches.splice(0, this.#first);
		this.#first = 0;
	}
	#takeAfter(time) {
		let from = this.end;
		const limit = Math.max(this.start, this.end - MAX_REORDER);
		while (from > limit && (this.#lines[(from - 1) % this.#size]?.Time ?? "") > time) from -= 1;
		const out = [];
		for (let n = from; n < this.end; n += 1) {
			const line = this.#lines[n % this.#size];
			if (line) out.push(line);
		}
		this.end = from;
		while (this.#matches.length > this.#first && (this.#matches.at(-1) ?? 0) >= from) this.#matches.pop();
		return out;
	}
};
function byTime(a, b) {
	return a.Time < b.Time ? -1 : a.Time > b.Time ? 1 : 0;
}
function merge(a, b) {
	const out = [];
	let i = 0;
	let j = 0;
	while (i < a.length && j < b.length) {
		const [x, y] = [a[i], b[j]];
		if (x.Time <= y.Time) {
			out.push(x);
			i += 1;
		} else {
			out.push(y);
			j += 1;
		}
	}
	return out.concat(a.slice(i), b.slice(j));
}
// src/logs/model.ts
var LINES$2 = 5e4;
var BATCH = 2e3;
var LogModel = class {
	shown;
	#size;
	#incoming = [];
	#waiting = [];
	missed = 0;
	paused = false;
	received = 0;
	constructor(size = LINES$2) {
		this.#size = size;
		this.shown = new LogBuffer(size);
	}
	push(line) {
		this.received += 1;
		this.#incoming.push(line);
		if (this.#incoming.length >= BATCH) this.flush();
	}
	flush() {
		const lines = this.#incoming;
		if (lines.length === 0) return;
		this.#incoming = [];
		if (!this.paused) {
			this.shown.add(lines);
			return;
		}
		this.missed += lines.length;
		for (const line of lines) this.#waiting.push(line);
		if (this.#waiting.length > this.#size * 1.25) this.#waiting.splice(0, this.#waiting.length - this.#size);
	}
	pause(on) {
		if (on === this.paused) return;
		this.flush();
		this.paused = on;
		this.shown.add(this.#waiting);
		this.#waiting = [];
		this.missed = 0;
	}
	setTest(test) {
		this.flush();
		this.shown.setTest(test);
	}
	clear() {
		this.#incoming = [];
		this.#waiting = [];
		this.missed = 0;
		this.shown.clear();
	}
};
// src/logs/ansi.ts
var MAX_PIECES = 200;
var ESCAPE = /\x1b(?:\[([0-?]*)[ -/]*([@-~])|\][^\x07\x1b]*(?:\x07|\x1b\\)?|[@-Z\\^_])/g;
var PLAIN = {
	color: 0,
	bold: false,
	dim: false,
	italic: false,
	underline: false
};
function reduced(index) {
	if (index < 8) return 30 + index;
	if (index < 16) return 90 + index - 8;
	if (index >= 232) return index > 243 ? 37 : 90;
	const level = index - 16;
	return rgb(Math.floor(level / 36) * 51, Math.floor(level / 6) % 6 * 51, level % 6 * 51);
}
function rgb(r, g, b) {
	const half = Math.max(r, g, b) * .6;
	if (Math.max(r, g, b) < 60) return 90;
	return 90 + (r > half ? 1 : 0) + (g > half ? 2 : 0) + (b > half ? 4 : 0);
}
function apply(state, codes) {
	let next = { ...state };
	for (let i = 0; i < codes.length; i += 1) {
		const code = codes[i] ?? 0;
		if (code === 0) next = { ...PLAIN };
		else if (code === 1) next.bold = true;
		else if (code === 2) next.dim = true;
		else if (code === 3) next.italic = true;
		else if (code === 4) next.underline = true;
		else if (code === 22) next.bold = next.dim = false;
		else if (code === 23) next.italic = false;
		else if (code === 24) next.underline = false;
		else if (code === 39) next.color = 0;
		else if (code >= 30 && code <= 37 || code >= 90 && code <= 97) next.color = code;
		else if (code === 38 || code === 48) {
			const wide = codes[i + 1] === 2;
			if (code === 38) next.color = wide ? rgb(codes[i + 2] ?? 0, codes[i + 3] ?? 0, codes[i + 4] ?? 0) : reduced(codes[i + 2] ?? 0);
			i += wide ? 4 : 2;
		}
	}
	return next;
}
function style(s) {
	return [
		s.color && `a${s.color}`,
		s.bold && "a-bold",
		s.dim && "a-dim",
		s.italic && "a-italic",
		s.underline && "a-underline"
	].filter(Boolean).join(" ");
}
function pieces(line) {
	if (!line.includes("\x1B")) return [{
		text: line,
		style: ""
	}];
	const out = [];
	let state = PLAIN;
	let from = 0;
	for (const match of line.matchAll(ESCAPE)) {
		if (match.index > from) out.push({
			text: line.slice(from, match.index),
			style: style(state)
		});
		from = match.index + match[0].length;
		if (match[2] === "m") state = apply(state, (match[1] || "0").split(/[;:]/).map(Number));
		if (out.length >= MAX_PIECES) break;
	}
	if (from < line.length) out.push({
		text: line.slice(from).replace(ESCAPE, ""),
		style: style(state)
	});
	return out;
}
var MARGIN = 4;
function topOf(index, open, extra) {
	return (index + (open >= 0 && index > open ? extra : 0)) * 20;
}
function lineAt(y, open, extra) {
	const row = Math.floor(y / 20);
	return open < 0 || row <= open ? row : Math.max(open, row - extra);
}
function visible(length, height, scrollTop, open, extra) {
	const count = Math.ceil(height / 20) + 8;
	const rows = length + (open >= 0 ? extra : 0);
	const top = scrollTop === void 0 ? rows - count : Math.floor(scrollTop / 20) - MARGIN;
	const first = open >= 0 && top > open ? Math.max(open, top - extra) : top;
	const from = Math.max(0, Math.min(first, length));
	return {
		from,
		to: Math.min(length, from + count),
		offset: topOf(from, open, extra),
		total: rows * 20
	};
}
// src/logs/cursor.ts
function useCursor({ box, model, pause, openAt, extra, active, toggle }) {
	const [number, set] = s();
	const moved = _(false);
	const shown = model.shown;
	const start = (step) => {
		const element = box.current;
		const at = number === void 0 ? -1 : shown.indexOf(number);
		if (!element) return {
			at,
			fresh: false
		};
		const top = topOf(at, openAt, extra);
		const bottom = top + (at === openAt ? extra + 1 : 1) * 20;
		if (at >= 0 && bottom > element.scrollTop && top < element.scrollTop + element.clientHeight) return {
			at,
			fresh: false
		};
		return {
			at: lineAt(step > 0 ? element.scrollTop + 20 - 1 : element.scrollTop + element.clientHeight - 20, openAt, extra),
			fresh: true
		};
	};
	const go = (index) => {
		moved.current = true;
		set(shown.numberAt(index));
	};
	const move = (step) => {
		if (shown.length === 0) return;
		const following = !model.paused;
		pause(true);
		const last = shown.length - 1;
		const { at, fresh } = following ? {
			at: last,
			fresh: true
		} : start(step);
		const next = fresh && Math.abs(step) === 1 ? at : at + step;
		go(Math.max(0, Math.min(last, next)));
	};
	const seek = (step) => {
		const at = number === void 0 || !model.paused ? -1 : shown.indexOf(number);
		const [first, by] = at < 0 ? [shown.length - 1, -1] : [at + step, step];
		for (let i = first; i >= 0 && i < shown.length; i += by) {
			if (levelOf(shown.at(i)?.Line ?? "") !== "error") continue;
			const found = shown.numberAt(i);
			pause(true);
			return go(shown.indexOf(found));
		}
		toast(at < 0 ? "There are no errors in this log." : `There are no errors ${step > 0 ? "below" : "above"} this line.`);
	};
	d(() => {
		const element = box.current;
		if (!element || !moved.current || number === void 0) return;
		const top = topOf(shown.indexOf(number), openAt, extra);
		element.scrollTop = Math.max(Math.min(element.scrollTop, top), top + 20 - element.clientHeight);
		const line = element.querySelector(".d-cursor");
		if (!line) return;
		moved.current = false;
		line.focus({ preventScroll: true });
	});
	y(() => {
		if (!model.paused) set(void 0);
	}, [model.paused]);
	const page = Math.max(1, Math.floor((box.current?.clientHeight ?? 0) / 20) - 2);
	const follow = () => {
		box.current?.focus({ preventScroll: true });
		pause(false);
	};
	useKeys("Logs", !active ? [] : [
		{
			key: "j",
			label: "next line",
			run: () => move(1)
		},
		{
			key: "k",
			label: "previous line",
			run: () => move(-1)
		},
		{
			key: "ArrowDown",
			run: () => move(1)
		},
		{
			key: "ArrowUp",
			run: () => move(-1)
		},
		{
			key: "PageDown",
			run: () => move(page)
		},
		{
			key: "PageUp",
			run: () => move(-page)
		},
		{
			key: "Home",
			run: () => move(-1e400)
		},
		{
			key: "End",
			run: () => move(1e400)
		},
		{
			key: "e",
			label: "next error",
			run: () => seek(1)
		},
		{
			key: "E",
			label: "previous error",
			run: () => seek(-1)
		},
		{
			key: "Enter",
			label: "open or close the line",
			run: () => {
				if (number !== void 0) toggle(number);
			}
		},
		...model.paused && shown.length > 0 ? [{
			key: "Escape",
			label: "return to following",
			run: follow
		}] : []
	]);
	return [number, set];
}
// src/logs/pane.tsx
var MAX_LENGTH = 2e3;
var CHARACTER = 7.3;
function Pane({ title, model, pattern, pause, active, activate }) {
	const box = _(null);
	const [open, setOpen] = s();
	const buffer = model.shown;
	const openAt = open ? buffer.indexOf(open.number) : -1;
	const extra = open?.lines.length ?? 0;
	useScroll(box, model, pause);
	d(() => {
		const element = box.current;
		if (!element || openAt < 0) return;
		const end = Math.min((openAt + 1 + extra) * 20, openAt * 20 + element.clientHeight);
		element.scrollTop = Math.max(element.scrollTop, end - element.clientHeight);
	}, [open]);
	const toggle = (number) => {
		const line = buffer.line(number);
		if (!line) return;
		const columns = Math.max(40, Math.floor(((box.current?.clientWidth ?? 800) - 48) / CHARACTER));
		setOpen(open?.number === number ? void 0 : {
			number,
			lines: expanded(line.Line, columns)
		});
		if (!model.paused) pause(true);
	};
	const [cursor, setCursor] = useCursor({
		box,
		model,
		pause,
		openAt,
		extra,
		active,
		toggle
	});
	const click = (number) => {
		if (getSelection()?.isCollapsed === false) return;
		setCursor(number);
		toggle(number);
	};
	const { from, to, offset, total } = visible(buffer.length, box.current?.clientHeight ?? 800, model.paused ? box.current?.scrollTop : void 0, openAt, extra);
	const rows = [];
	for (let i = from; i < to; i += 1) {
		const number = buffer.numberAt(i);
		const line = buffer.line(number);
		if (!line) continue;
		const key = model.paused ? `line ${number}` : i - from;
		rows.push(a(Line$1, {
			line,
			pattern,
			open: i === openAt,
			cursor: number === cursor,
			click: () => click(number)
		}, key));
		if (i === openAt) rows.push(a("pre", {
			class: "d-open",
			style: { height: `${extra * 20}px` },
			children: open?.lines.join("\n")
		}, "open"));
	}
	return a("div", {
		class: "d-pane",
		onFocusIn: activate,
		children: [title && a("h3", { children: title }), a("div", {
			class: "d-scroll",
			ref: box,
			tabIndex: 0,
			role: "log",
			"aria-live": "off",
			"aria-label": title ? `Log of ${title}` : "Log",
			children: [buffer.length === 0 && a("p", {
				class: "nothing soft",
				children: buffer.filtered ? "No line matches. Press Esc to clear the filter." : "No lines yet. New ones appear here."
			}), a("div", {
				class: "d-lines",
				style: { height: `${total}px` },
				children: a("div", {
					style: { transform: `translateY(${offset}px)` },
					children: rows
				})
			})]
		})]
	});
}
function useScroll(box, model, pause) {
	const [, draw] = s(0);
	const last = _(0);
	d(() => {
		const element = box.current;
		if (!element || model.paused) return;
		element.scrollTop = element.scrollHeight;
		last.current = element.scrollTop;
	});
	y(() => {
		const element = box.current;
		if (!element) return;
		const again = () => draw((n) => n + 1);
		const scrolled = () => {
			const up = element.scrollTop < last.current - 2;
			const bottom = element.scrollHeight - element.clientHeight - element.scrollTop < 10;
			last.current = element.scrollTop;
			if (up && !bottom && !model.paused) pause(true);
			nextFrame(again);
		};
		const resized = new ResizeObserver(() => nextFrame(again));
		element.addEventListener("scroll", scrolled, { passive: true });
		resized.observe(element);
		return () => {
			element.removeEventListener("scroll", scrolled);
			resized.disconnect();
		};
	}, [model]);
}
function color(line) {
	return ((store.Tasks.get(line.Task)?.Slot ?? line.Task.charCodeAt(0)) + line.Service.charCodeAt(0)) % 6;
}
function Line$1({ line, pattern, open, cursor, click }) {
	const level = levelOf(line.Line);
	const text = line.Line.length > MAX_LENGTH ? `${line.Line.slice(0, MAX_LENGTH)}…` : line.Line;
	return a("div", {
		class: `d-line${level ? ` d-${level}` : ""}${open ? " d-opened" : ""}${cursor ? " d-cursor" : ""}`,
		onClick: click,
		...cursor && {
			tabIndex: -1,
			role: "article",
			"aria-label": `${plain(text)}, ${nameOf$1(line)}, ${clock$1(line.Time)}${open ? ", opened" : ""}`
		},
		children: [
			a("time", { children: clock$1(line.Time) }),
			a("span", {
				class: `d-task d-c${color(line)}`,
				children: nameOf$1(line)
			}),
			a("span", {
				class: "d-text",
				children: pattern ? marked(plain(text), pattern).map((part, i) => i % 2 ? a("mark", { children: part }, i) : part) : pieces(text).map((p, i) => p.style ? a("span", {
					class: p.style,
					children: p.text
				}, i) : p.text)
			})
		]
	});
}
// src/logs/view.tsx
function nameOf$1(line) {
	if (!line.Task) return "";
	const task = store.Tasks.get(line.Task);
	const service = store.Services.get(line.Service);
	if (!task) return `${service?.Name ?? "?"}.${line.Task.slice(0, 5)}`;
	return taskName(task, service, store.Nodes.get(task.Node ?? ""));
}
function LogView({ of, split = false }) {
	const ids = of.join();
	const task = param("task");
	const models = A(() => {
		const groups = split ? of.map((id) => [id]) : [of];
		return groups.map((group) => ({
			group,
			model: new LogModel(Math.ceil(LINES$2 / groups.length))
		}));
	}, [
		ids,
		split,
		task
	]);
	const [state, setState] = s({ state: "connecting" });
	const [active, setActive] = s(0);
	const [, draw] = s(0);
	const redraw = _(() => draw((n) => n + 1)).current;
	y(() => {
		const byService = new Map(models.flatMap(({ group, model }) => group.map((id) => [id, model])));
		const only = models[0]?.model;
		return follow(task ? [task] : of, (line) => {
			(byService.get(line.Service) ?? only)?.push(line);
			nextFrame(redraw);
		}, setState);
	}, [models, task]);
	const query = param("q");
	const level = LEVELS.includes(param("level")) ? param("level") : "";
	const found = A(() => expression(query), [query]);
	const pattern = found instanceof RegExp ? found : void 0;
	A(() => {
		for (const { model } of models) model.setTest(lineTest(pattern, level));
	}, [
		models,
		pattern,
		level
	]);
	for (const { model } of models) model.flush();
	const paused = models.some(({ model }) => model.paused);
	const pause = (on) => {
		for (const { model } of models) model.pause(on);
		redraw();
	};
	return a("section", {
		class: "d-logs",
		"aria-label": "Logs",
		children: [
			a(Tools, {
				query,
				level,
				task,
				error: found instanceof Error ? found.message : "",
				paused,
				pause,
				lines: () => models.flatMap(({ model }) => matching(model))
			}),
			a("div", {
				class: "d-panes",
				children: models.map(({ group, model }, i) => a(Pane, {
					title: split ? store.Services.get(group[0] ?? "")?.Name ?? "" : "",
					model,
					pattern,
					pause,
					active: i === Math.min(active, models.length - 1),
					activate: () => setActive(i)
				}, group.join()))
			}),
			a(Status, {
				state,
				models: models.map((m) => m.model),
				paused,
				resume: () => pause(false)
			})
		]
	});
}
function matching(model) {
	const out = [];
	for (let i = 0; i < model.shown.length; i += 1) {
		const line = model.shown.at(i);
		if (line) out.push(line);
	}
	return out;
}
function asText(lines) {
	return lines.map((l) => `${l.Time}Z ${nameOf$1(l)} ${plain(l.Line)}\n`).join("");
}
function save(text) {
	const link = document.createElement("a");
	link.href = URL.createObjectURL(new Blob([text], { type: "text/plain" }));
	link.download = `logs-${new Date().toISOString().slice(0, 19).replaceAll(":", "")}.txt`;
	link.click();
	setTimeout(() => URL.revokeObjectURL(link.href), 6e4);
}
function Tools({ query, level, task, error, paused, pause, lines }) {
	const input = _(null);
	const copy = async () => {
		const all = lines();
		await copyText(asText(all));
		toast(`${count(all.length, "line")} copied.`);
	};
	useKeys("Logs", [
		{
			key: "/",
			label: "filter with a regular expression",
			run: () => input.current?.focus()
		},
		{
			key: " ",
			label: "pause or continue",
			run: () => pause(!paused)
		},
		{
			key: "Escape",
			label: "clear the filter",
			run: () => setParams({
				q: "",
				level: "",
				task: ""
			})
		}
	]);
	return a("div", {
		class: "toolbar",
		children: [
			a("label", {
				class: "filter",
				children: [
					a("svg", {
						viewBox: "0 0 16 16",
						width: "16",
						height: "16",
						"aria-hidden": "true",
						children: a("path", {
							class: "line",
							d: "M11 11l3 3M7 2.5a4.5 4.5 0 1 1 0 9a4.5 4.5 0 0 1 0-9z"
						})
					}),
					a("input", {
						ref: input,
						type: "search",
						value: query,
						"aria-label": "Filter with a regular expression",
						placeholder: "Regular expression",
						"aria-invalid": !!error,
						title: error,
						onInput: (e) => setParams({ q: e.currentTarget.value }),
						autocomplete: "off",
						spellcheck: false,
						onKeyDown: (e) => {
							if (e.key === "Escape") {
								setParams({ q: "" });
								e.currentTarget.blur();
							}
						}
					}),
					a("kbd", {
						"aria-hidden": "true",
						children: "/"
					})
				]
			}),
			a("select", {
				"aria-label": "Level",
				value: level,
				onChange: (e) => setParams({ level: e.currentTarget.value }),
				children: [
					a("option", {
						value: "",
						children: "All levels"
					}),
					a("option", {
						value: "error",
						children: "Errors"
					}),
					a("option", {
						value: "warn",
						children: "Warnings and errors"
					}),
					a("option", {
						value: "info",
						children: "Without debug"
					})
				]
			}),
			task && a("button", {
				type: "button",
				onClick: () => setParams({ task: "" }),
				children: "Only one task ×"
			}),
			error && a("span", {
				class: "error",
				role: "alert",
				children: error.replace(/^Invalid regular expression: /, "")
			}),
			a("span", { class: "space" }),
			a("button", {
				type: "button",
				"aria-pressed": paused,
				onClick: () => pause(!paused),
				children: paused ? "Continue" : "Pause"
			}),
			a("button", {
				type: "button",
				onClick: copy,
				children: "Copy"
			}),
			a("button", {
				type: "button",
				onClick: () => save(asText(lines())),
				children: "Download"
			})
		]
	});
}
var WORDS$1 = {
	connecting: "connecting",
	live: "following",
	lost: "connection lost, trying again"
};
function Status({ state, models, paused, resume }) {
	const rate = useRate(() => models.reduce((sum, m) => sum + m.received, 0));
	const missed = models.reduce((sum, m) => sum + m.missed, 0);
	const lines = models.reduce((sum, m) => sum + m.shown.length, 0);
	return a("div", {
		class: "d-status",
		children: [
			state.error ? a("span", {
				class: "error",
				role: "alert",
				children: state.error
			}) : a("span", { children: paused ? "paused" : WORDS$1[state.state] }),
			a("span", { children: count(lines, "line") }),
			rate > 0 && a("span", { children: [rate.toLocaleString("en"), " lines/s"] }),
			a("span", { class: "space" }),
			a("span", {
				class: "d-hints",
				"aria-hidden": "true",
				children: [
					a("kbd", { children: "↑" }),
					a("kbd", { children: "↓" }),
					" move"
				]
			}),
			a("span", {
				class: "d-hints",
				"aria-hidden": "true",
				children: [a("kbd", { children: "↵" }), " open"]
			}),
			a("span", {
				class: "d-hints",
				"aria-hidden": "true",
				children: [a("kbd", { children: "e" }), " next error"]
			}),
			paused && a("span", {
				class: "d-hints",
				"aria-hidden": "true",
				children: [a("kbd", { children: "Esc" }), " follow"]
			}),
			paused && a("button", {
				type: "button",
				class: "d-resume",
				onClick: resume,
				children: missed > 0 ? `↓ ${count(missed, "new line")}` : "↓ Continue"
			})
		]
	});
}
function useRate(total) {
	const [rate, setRate] = s(0);
	const read = _(total);
	read.current = total;
	y(() => {
		let last = read.current();
		const timer = setInterval(() => {
			const now = read.current();
			setRate(now - last);
			last = now;
		}, 1e3);
		return () => clearInterval(timer);
	}, []);
	return rate;
}
// src/service/runs.tsx
var KINDS = {
	running: "starting",
	succeeded: "done",
	failed: "failed",
	missed: "waiting",
	skipped: "waiting"
};
function Runs({ row, service }) {
	const now = useNow();
	if (!service) return a("div", {
		class: "d-page",
		"aria-busy": "true"
	});
	if (!service.Schedule) return a("div", {
		class: "empty",
		children: [
			a("h2", { children: [row.Name, " has no schedule"] }),
			a("p", { children: "Jobs get one with:" }),
			a(Copy, { text: `skep service update --schedule '0 3 * * *' ${quote(row.Name)}` })
		]
	});
	const { Runs = [], StuckSince } = service.Schedule;
	const times = label(service, "skep.schedule");
	return a("div", {
		class: "d-page",
		children: [
			a(Facts$1, { facts: [["Schedule", times && `${times} (${label(service, "skep.schedule.zone") || "UTC"})`], ["State", nextRun(service, now)]] }),
			StuckSince && a("p", {
				class: "failed",
				children: [
					"The present run seems to hang since ",
					moment$1(seconds(StuckSince)),
					". Run now replaces it."
				]
			}),
			Runs.length === 0 ? a("p", {
				class: "soft",
				children: "The job has not run yet."
			}) : a("table", {
				class: "d-table",
				"aria-label": "Runs",
				children: [a("thead", { children: a("tr", { children: [
					a("th", { children: "Due, in your time zone" }),
					a("th", {
						class: "d-whole",
						children: "Reason"
					}),
					a("th", {
						class: "d-whole",
						children: "Outcome"
					}),
					a("th", {
						class: "d-whole",
						children: "Took"
					})
				] }) }), a("tbody", { children: Runs.toReversed().map((run, i) => a("tr", { children: [
					a("td", { children: [moment$1(seconds(run.DueAt)), run.Until && ` to ${moment$1(seconds(run.Until))}`] }),
					a("td", {
						class: "d-whole",
						children: run.Reason
					}),
					a("td", {
						class: "d-whole",
						children: [
							a(Mark, {
								kind: KINDS[run.Outcome] ?? "off",
								label: ""
							}),
							" ",
							run.Outcome
						]
					}),
					a("td", {
						class: "d-whole",
						children: run.StartedAt && duration((seconds(run.EndedAt) || now) - seconds(run.StartedAt))
					})
				] }, i)) })]
			})
		]
	});
}
function runNow(row) {
	confirmAction({
		title: `Run ${row.Name} now?`,
		label: "Run",
		command: skep("service", "update", "--force", row.Name),
		children: a("p", { children: "The job starts with its present settings. A run that is still active is replaced." }),
		run: async () => {
			await change$1(row.ID, restarted);
			refresh();
			toast(`${row.Name} is started.`);
		}
	});
}
function pauseSchedule(row, pause) {
	const verb = pause ? "Pause" : "Resume";
	confirmAction({
		title: `${verb} the schedule of ${row.Name}?`,
		label: verb,
		command: skep("service", "update", pause ? "--pause" : "--pause=false", row.Name),
		children: a("p", { children: pause ? "No run starts automatically, and none counts as missed." : "Runs start automatically again." }),
		run: async () => {
			await change$1(row.ID, (spec) => withLabel(spec, PAUSE, pause ? "true" : ""));
			refresh();
			toast(`The schedule of ${row.Name} is ${pause ? "paused" : "resumed"}.`);
		}
	});
}
// src/charts/scale.tsx
var INTERVAL = 15e3;
var TITLES = {
	cpu: "CPU",
	memory: "Memory",
	connections: "Connections",
	accepts: "New connections per second",
	value: "Share of the value"
};
function ScaleCharts({ id }) {
	const { value, error } = usePolled(`/skep/v1/services/${id}/scale-history`, {
		read: get,
		pause: INTERVAL
	});
	if (error) return a("p", {
		class: "error",
		role: "alert",
		children: error
	});
	if (!value) return a("div", { "aria-busy": "true" });
	if (value.Replicas.every((tasks) => tasks === null)) return a("p", {
		class: "soft",
		children: "The leader has recorded no load yet. It does so while the service has tasks."
	});
	return a($, { children: [value.Targets.map(({ Metric, Target, Averages }) => a(Line, {
		of: value,
		title: TITLES[Metric] ?? Metric,
		unit: Metric === "cpu" || Metric === "memory" ? Metric : "count",
		values: Averages,
		target: Target
	}, Metric)), a(Line, {
		of: value,
		title: "Tasks",
		unit: "tasks",
		values: value.Replicas,
		target: 0
	})] });
}
function Line({ of: { Start, Step }, title, unit, values, target }) {
	const field = unit === "cpu" ? "Cpu" : unit === "memory" ? "Memory" : "Count";
	const history = A(() => ({
		Start,
		Step,
		Series: [{
			ID: "",
			Name: unit === "tasks" ? "tasks" : "average of the tasks",
			[field]: values
		}]
	}), [values]);
	const extras = A(() => ({
		target,
		changes: []
	}), [target]);
	return a(Figure, {
		title,
		kind: unit,
		history,
		extras
	});
}
// src/service/scaling.tsx
function state({ Asleep, Reduction, Note }, now) {
	if (Asleep) return "Sleeps; a request starts it.";
	const tasks = count(Note?.Replicas ?? 0, "task");
	if (Note?.Reason === "limited") return `The load needs ${tasks}, which is above the limit: ${Note.Cause}`;
	if (Note?.Reason === "watching") return `Autoscaling would set ${tasks}: ${Note.Cause}`;
	if (Note?.Reason === "no-readings") return `Autoscaling has no readings${Note.Cause ? `: ${Note.Cause}` : "."}`;
	if (Note?.Reason === "updating") return "An update is in progress.";
	return Reduction ? `Down to ${count(Reduction.Replicas, "task")} in ${duration(seconds(Reduction.At) - now)}: ${Reduction.Cause}` : "";
}
function Scaling({ service }) {
	const now = useNow();
	const changes = service.Scale?.Changes ?? [];
	const sleeps = label(service, "skep.scale.min") === "0";
	return a("div", {
		class: "d-page",
		children: [
			a(Facts$1, { facts: [
				["Range", scaleRange(service)],
				["Target for each task", scaleTargets(service)],
				["Sleeps after", sleeps && `${label(service, "skep.scale.idle") || "15m"} without work`],
				["Mode", isWatching(service) && "only reports what it would do"],
				["State", state(service.Scale ?? {}, now)]
			] }),
			a(ScaleCharts, { id: service.ID }),
			changes.length === 0 ? a("p", {
				class: "soft",
				children: "Autoscaling has not changed the number of tasks yet."
			}) : a("table", {
				class: "d-table",
				"aria-label": "Changes of the number of tasks",
				children: [a("thead", { children: a("tr", { children: [
					a("th", { children: "Time" }),
					a("th", { children: "Tasks" }),
					a("th", { children: "Cause" })
				] }) }), a("tbody", { children: changes.toReversed().map((c, i) => a("tr", { children: [
					a("td", { children: moment$1(seconds(c.At)) }),
					a("td", {
						class: "d-whole",
						children: [
							c.From,
							" → ",
							c.To
						]
					}),
					a("td", { children: c.Cause })
				] }, i)) })]
			})
		]
	});
}
// src/service/spec.tsx
function Spec({ service }) {
	useStore("Services");
	const [found, setFound] = s();
	const [error, setError] = s("");
	y(() => {
		const abort = new AbortController();
		inspect(service.ID, abort.signal).then((next) => {
			setFound(next);
			setError("");
		}, (cause) => abort.signal.aborted || setError(String(cause.message ?? cause)));
		return () => abort.abort();
	}, [service.ID, service.Version]);
	const now = A(() => facts(found?.Spec ?? {}, networkName), [found]);
	if (error) return a("div", {
		class: "d-page",
		children: a("p", {
			class: "error",
			role: "alert",
			children: error
		})
	});
	if (!found) return a("div", {
		class: "d-page",
		"aria-busy": "true"
	});
	return a("div", {
		class: "d-page",
		children: [
			found.PreviousSpec && a("section", {
				class: "d-card",
				children: [a("h2", { children: ["Last change ", a("span", {
					class: "faint d-plain",
					children: a(Ago, { time: found.UpdatedAt })
				})] }), a(Changes, {
					list: differences(found.PreviousSpec, found.Spec, NAMES$1),
					none: "The last update changed no setting: it only replaced the tasks."
				})]
			}),
			a(Facts, { list: now }),
			a(Copy, { text: docker("service", "inspect", "--pretty", service.Name) }),
			a("details", { children: [a("summary", { children: "As JSON" }), a("pre", {
				class: "d-json",
				children: JSON.stringify(found.Spec, null, 2)
			})] })
		]
	});
}
function Facts({ list }) {
	const groups = new Map();
	for (const fact of list) groups.set(fact.group, [...groups.get(fact.group) ?? [], fact]);
	return a("div", {
		class: "d-facts",
		children: [...groups].map(([group, of]) => a("section", { children: [a("h3", { children: group }), a("dl", { children: of.map((f, i) => a("div", { children: [a("dt", { children: f.name }), a("dd", { children: f.value })] }, i)) })] }, group))
	});
}
// src/service/slots.ts
function divide(tasks, target = 1e400) {
	const live = new Set();
	const last = new Map();
	const all = [...tasks];
	for (const task of all) {
		if (!ended(task)) live.add(slotOf(task));
		const other = last.get(slotOf(task));
		if (!other || (task.Since ?? 0) > (other.Since ?? 0)) last.set(slotOf(task), task);
	}
	const present = [];
	const old = [];
	for (const task of all) {
		const remains = !live.has(slotOf(task)) && last.get(slotOf(task)) === task && (wanted(task) || failed(task)) && (task.Slot ?? 0) <= target;
		(!ended(task) || remains ? present : old).push(task);
	}
	return {
		present,
		old
	};
}
function failuresBefore(tasks, since) {
	const found = new Map();
	for (const task of tasks) {
		if (task.State !== "failed" && task.State !== "rejected" || (task.Since ?? 0) < since) continue;
		const other = found.get(slotOf(task));
		const isLatest = (task.Since ?? 0) >= (other?.latest ?? 0);
		found.set(slotOf(task), {
			count: (other?.count ?? 0) + 1,
			error: isLatest ? task.Err ?? "" : other?.error ?? "",
			latest: Math.max(task.Since ?? 0, other?.latest ?? 0)
		});
	}
	return found;
}
function failed(task) {
	return task.State === "failed" || task.State === "rejected" || task.State === "complete";
}
// src/service/task.tsx
function OpenTask({ id, service }) {
	const task = store.Tasks.get(id);
	const [lines, setLines] = s([]);
	y(() => {
		const abort = new AbortController();
		get(`/skep/v1/why/${encodeURIComponent(id)}`, abort.signal).then((a) => setLines(a.Lines ?? []), () => setLines([]));
		return () => abort.abort();
	}, [id, task]);
	return a("div", {
		class: "d-card d-open-task",
		children: [
			task ? a(Head, {
				task,
				service
			}) : a("p", { children: "This task has been replaced." }),
			task && lines.map((line, i) => a("p", {
				class: "soft",
				children: line.trim()
			}, i)),
			a("button", {
				type: "button",
				class: "icon",
				"aria-label": "Close",
				onClick: () => setParams({ task: "" }),
				children: "×"
			})
		]
	});
}
function Head({ task, service }) {
	const node = store.Nodes.get(task.Node ?? "");
	return a("h2", { children: [
		a(Mark, { kind: kindOf$1(task, node) }),
		" ",
		taskName(task, service, node),
		a("span", {
			class: "soft d-plain",
			children: [
				" ",
				task.State,
				" ",
				node && `on ${node.Name}`,
				" · ",
				a(Ago, {
					time: task.Since,
					ago: false
				})
			]
		})
	] });
}
// src/service/tasks.tsx
var node = (task) => store.Nodes.get(task.Node ?? "");
var kind$1 = (task) => kindOf$1(task, node(task));
var since$1 = (task) => sinceOf(task, node(task));
var word$1 = (task) => kind$1(task) === "lost" ? "lost" : !ended(task) && !wanted(task) ? "stopping" : task.State;
function columns$1(service, old, failures, shell) {
	const usage = (t) => store.taskLoad.get(t.ID);
	return [
		{
			id: "slot",
			title: "Task",
			width: "minmax(9rem, 2.5fr)",
			cell: (t) => a($, { children: [
				a(Mark, { kind: kind$1(t) }),
				" ",
				a("b", {
					class: old.has(t.ID) ? "faint" : "",
					children: taskName(t, service, node(t))
				})
			] }),
			sort: (t) => old.has(t.ID) ? 1e12 - (t.Since ?? 0) : t.Slot ?? 0
		},
		{
			id: "state",
			title: "State",
			width: "5rem",
			cell: (t) => a("span", {
				class: kind$1(t),
				children: word$1(t)
			}),
			sort: word$1
		},
		{
			id: "node",
			title: "Node",
			width: "minmax(6rem, 1fr)",
			cell: (t) => a(NodeLink, { task: t }),
			sort: (t) => node(t)?.Name ?? ""
		},
		{
			id: "since",
			title: "Since",
			width: "5rem",
			drop: 1,
			first: -1,
			cell: (t) => a(Ago, {
				time: since$1(t),
				ago: false
			}),
			sort: (t) => since$1(t) ?? 0
		},
		{
			id: "cpu",
			title: "CPU",
			width: "3.5rem",
			right: true,
			first: -1,
			drop: 2,
			cell: (t) => {
				const u = usage(t);
				return u ? percent(u[0]) : "";
			},
			sort: (t) => usage(t)?.[0] ?? -1
		},
		{
			id: "memory",
			title: "Memory",
			width: "5rem",
			right: true,
			first: -1,
			drop: 2,
			cell: (t) => {
				const u = usage(t);
				return u ? bytes(u[1]) : "";
			},
			sort: (t) => usage(t)?.[1] ?? -1
		},
		{
			id: "note",
			title: "Details",
			width: "minmax(8rem, 4fr)",
			cell: (t) => a(Note$1, {
				task: t,
				before: ended(t) ? void 0 : failures.get(slotOf(t))
			})
		},
		{
			id: "actions",
			title: "Open",
			width: shell ? "7.5rem" : "3rem",
			right: true,
			drop: 1,
			cell: (t) => a(Links, {
				task: t,
				service,
				shell
			})
		}
	];
}
function NodeLink({ task }) {
	const found = node(task);
	return found ? a("a", {
		class: "d-above",
		href: href("nodes", found.Name),
		children: found.Name
	}) : a("span", {
		class: "faint",
		children: task.Node ? task.Node.slice(0, 12) : "none yet"
	});
}
function Note$1({ task, before }) {
	if (before && !task.Err) return a("span", {
		class: "failed",
		title: plainError(before.error),
		children: [
			"failed ",
			before.count === 1 ? "a moment ago" : `${before.count} times in the last minute`,
			": ",
			shortError(before.error)
		]
	});
	return a($, { children: [task.Image && a("span", {
		class: "soft",
		children: [task.Image, " "]
	}), task.Err && a("span", {
		class: kind$1(task),
		title: plainError(task.Err),
		children: shortError(task.Err)
	})] });
}
function Links({ task, service, shell }) {
	return a("span", {
		class: "d-links",
		children: [a("a", {
			href: `${href("logs")}?of=${encodeURIComponent(service.Name)}&task=${task.ID}`,
			children: "logs"
		}), shell && word$1(task) === "running" && a("button", {
			type: "button",
			class: "d-link",
			onClick: () => openTerminal(task.ID),
			children: "shell"
		})]
	});
}
function whyNone(service, full) {
	if (full?.Scale?.Asleep) return "Sleeps; a request starts it.";
	if (full?.Schedule) return "The job has tasks only for its runs.";
	return !service.Replicas && service.Mode === "replicated" ? "The service is scaled to 0." : "The managers have not created any yet.";
}
function Tasks$1({ service, full }) {
	const version = useStore("Tasks", "Nodes", "Load");
	const showOld = param("old") === "1";
	const shell = mayChange();
	const { rows, old, olds, failures } = useThrottled(() => {
		const all = [...store.tasksOf(service.ID).values()];
		const isPast = (t) => isOfEarlierRun(t, service) && ended(t);
		const { present, old: replaced } = divide(all.filter((t) => !isPast(t)), service.Mode === "replicated" ? service.Replicas ?? 0 : void 0);
		const old = [...replaced, ...all.filter(isPast)];
		const shown = showOld ? [...present, ...old] : present;
		return {
			rows: new Map(shown.map((t) => [t.ID, t])),
			old: new Set(old.map((t) => t.ID)),
			olds: old.length,
			failures: failuresBefore(store.tasksOf(service.ID).values(), now() - 60)
		};
	}, version, [service, showOld]);
	const list = A(() => columns$1(service, old, failures, shell), [
		service,
		old,
		failures,
		shell
	]);
	const toggle = () => setParams({ old: showOld ? "" : "1" });
	const button = olds > 0 && a("button", {
		type: "button",
		"aria-pressed": showOld,
		onClick: toggle,
		children: [
			showOld ? "Hide" : "Show",
			" ",
			olds,
			" old"
		]
	});
	const open = param("task");
	return a($, { children: [open && a(OpenTask, {
		id: open,
		service
	}), a(List, {
		name: "tasks",
		rows,
		version,
		columns: list,
		sort: "slot",
		urgent: (t) => bad(kind$1(t)) && !old.has(t.ID),
		hint: "Filter: node, state:failed",
		tools: button,
		fields: (t) => ({
			name: taskName(t, service, node(t)),
			node: node(t)?.Name ?? "",
			state: [word$1(t), WORDS$3[kind$1(t)]],
			error: t.Err ?? ""
		}),
		small: (t) => a($, { children: [a("span", {
			class: "line1",
			children: [
				a(Mark, { kind: kind$1(t) }),
				a("b", { children: taskName(t, service, node(t)) }),
				a(Ago, {
					time: since$1(t),
					ago: false
				})
			]
		}), a("span", {
			class: "line2",
			children: t.Err ? a("span", {
				class: kind$1(t),
				children: [
					word$1(t),
					": ",
					shortError(t.Err)
				]
			}) : `${word$1(t)} on ${node(t)?.Name ?? "no node"}`
		})] }),
		empty: a($, { children: [
			a("h2", { children: "No tasks" }),
			a("p", {
				class: "soft",
				children: whyNone(service, full)
			}),
			button
		] }),
		actions: shell ? [{
			key: "x",
			label: "shell",
			run: (t) => openTerminal(t.ID),
			when: (t) => word$1(t) === "running"
		}] : []
	})] });
}
// src/service/trouble.tsx
var LINES$1 = 4;
function Trouble$1({ service }) {
	const now = useNow();
	const summary = store.summary(service.ID);
	const problem = serviceProblem(service, summary, now);
	if (!problem) return a(Together, { service });
	const { failures, failed } = summary;
	return a("section", {
		class: "notice bad d-trouble",
		"aria-label": "Problem",
		children: [a("p", { children: [
			a(Mark, { kind: problem.kind }),
			" ",
			a("b", { children: problem.text.charAt(0).toUpperCase() + problem.text.slice(1) }),
			failures.count > 1 && a("span", {
				class: "soft",
				children: [
					" ",
					count(failures.count, "failure"),
					" in the last ",
					duration(now - failures.since)
				]
			}),
			" ",
			a("button", {
				type: "button",
				class: "d-link",
				onClick: () => setParams({
					tab: "why",
					q: "",
					sort: ""
				}),
				children: "why"
			})
		] }), problem.kind === "failed" && failed && a(LastLines, { task: failed.ID })]
	});
}
function Together({ service }) {
	const found = onlyNode(store, service);
	if (!found) return null;
	const { node, tasks } = found;
	return a("p", {
		class: "notice",
		role: "note",
		children: [
			"All ",
			tasks,
			" tasks run on ",
			a("a", {
				href: href("nodes", node.Name),
				children: node.Name
			}),
			". If it fails, none is left until others have started.",
			mayChange() && a($, { children: [
				" ",
				a("button", {
					type: "button",
					class: "d-link",
					onClick: () => restartService(service),
					children: "Restart"
				}),
				" spreads them, unless constraints keep them there."
			] })
		]
	});
}
function LastLines({ task, tail = LINES$1 }) {
	const [lines, setLines] = s([]);
	y(() => {
		const found = [];
		const ws = lineSocket(`/skep/v1/logs?of=${encodeURIComponent(task)}&tail=${tail}`, (value) => {
			const { Line } = value;
			if (typeof Line === "string") found.push(plain(Line));
		});
		ws.addEventListener("close", () => found.length > 0 && setLines(found.slice(-tail)));
		return () => ws.close();
	}, [task]);
	return lines.length > 0 ? a("pre", {
		"aria-label": "Last lines of the log",
		children: lines.join("\n")
	}) : null;
}
// src/service/why.tsx
var SETTLE = 400;
function Why({ service }) {
	useStore("Tasks", "Nodes", "Services");
	const [answer, setAnswer] = s();
	const [error, setError] = s("");
	const summary = store.summary(service.ID);
	y(() => {
		const abort = new AbortController();
		const load = () => get(`/skep/v1/why/${service.ID}`, abort.signal).then((next) => {
			setAnswer(next);
			setError("");
		}, (cause) => abort.signal.aborted || setError(String(cause.message ?? cause)));
		const timer = setTimeout(load, answer ? SETTLE : 0);
		return () => {
			clearTimeout(timer);
			abort.abort();
		};
	}, [summary, service.ID]);
	if (error) return a("div", {
		class: "d-page",
		children: a("p", {
			class: "error",
			role: "alert",
			children: error
		})
	});
	if (!answer) return a("div", {
		class: "d-page",
		"aria-busy": "true"
	});
	const [first = "", ...rest] = answer.Lines ?? [];
	return a("div", {
		class: "d-page",
		children: [
			a("div", {
				class: "d-why",
				role: "status",
				children: [a("h2", { children: plainError(first.trim()) }), rest.map((line, i) => a("p", {
					class: /^\s/.test(line) ? "d-indent" : void 0,
					children: plainError(line.trim())
				}, i))]
			}),
			a(Errors, { list: answer.Errors ?? [] }),
			a(Copy, { text: `skep why ${quote(service.Name)}` })
		]
	});
}
function grouped(errors) {
	const found = new Map();
	for (const error of errors) {
		const text = plainError(error.Error);
		const latest = found.get(text);
		found.set(text, {
			...latest ?? error,
			Error: text,
			Count: (latest?.Count ?? 0) + (error.Count ?? 1)
		});
	}
	return [...found.values()];
}
function Errors({ list }) {
	if (list.length === 0) return null;
	return a("section", { children: [a("h3", { children: "Latest errors" }), a("table", {
		class: "d-table d-errors",
		"aria-label": "Latest errors",
		children: [a("thead", { children: a("tr", { children: [
			a("th", {
				scope: "col",
				children: "When"
			}),
			a("th", {
				scope: "col",
				children: "Task"
			}),
			a("th", {
				scope: "col",
				children: "Node"
			}),
			a("th", {
				scope: "col",
				children: "Error"
			})
		] }) }), a("tbody", { children: grouped(list).map((e) => a("tr", { children: [
			a("td", { children: a(Ago, { time: e.Time }) }),
			a("td", { children: e.Task }),
			a("td", { children: e.Node }),
			a("td", { children: a(Cause, { error: e }) })
		] }, e.Error)) })]
	})] });
}
function Cause({ error }) {
	const short = shortError(error.Error);
	const times = (error.Count ?? 1) > 1 && a("span", {
		class: "soft",
		children: [
			" (",
			error.Count,
			" times)"
		]
	});
	if (error.Error.includes(short)) return a($, { children: [a("span", {
		class: "failed",
		children: error.Error
	}), times] });
	return a("details", { children: [a("summary", { children: [a("span", {
		class: "failed",
		children: short
	}), times] }), error.Error] });
}
// src/service/screen.tsx
var KEYS$1 = [
	[
		"t",
		"",
		"tasks"
	],
	[
		"l",
		"logs",
		"logs"
	],
	[
		"w",
		"why",
		"why"
	],
	[
		"p",
		"spec",
		"spec"
	],
	[
		"h",
		"charts",
		"charts"
	]
];
var isJob = (service) => !!service.Mode?.endsWith("job");
function findService(name) {
	const byId = store.Services.get(name);
	if (byId) return byId;
	for (const service of store.Services.values()) if (service.Name === name) return service;
}
function ServiceScreen({ name }) {
	useStore("Services", "Tasks");
	const service = findService(name);
	if (!service) return a("div", {
		class: "empty",
		children: [a("h1", { children: ["There is no service ", name] }), a("p", {
			class: "soft",
			children: ["It may have been removed. ", a("a", {
				href: href("services"),
				children: "All services"
			})]
		})]
	});
	return a(Details$1, { service }, service.ID);
}
function Details$1({ service }) {
	const change = mayChange();
	const full = useService(service.ID);
	useKeys("This service", [...KEYS$1.map(([key, tab, label]) => ({
		key,
		label,
		run: () => setParams({
			tab,
			q: "",
			sort: ""
		})
	})), ...change ? [
		{
			key: "s",
			label: "scale",
			run: () => canScale(service) && scaleService(service)
		},
		{
			key: "u",
			label: "update the image",
			run: () => updateImage(service)
		},
		{
			key: "r",
			label: "roll back",
			run: () => rollBack(service)
		}
	] : []]);
	const summary = store.summary(service.ID);
	const note = a("span", {
		class: "d-note",
		children: [
			a(Replicas, { summary }),
			a("span", {
				class: "d-image",
				title: service.Image,
				children: service.Image
			}),
			summary.update ? a(News, { service }) : a("span", { children: ["updated ", a(Ago, { time: service.Updated })] }),
			service.Stack && a("a", {
				href: href("stacks", service.Stack),
				children: ["stack ", service.Stack]
			}),
			a(Traits, { service: full })
		]
	});
	return a($, { children: [
		a(Title, {
			kind: summary.kind,
			name: service.Name,
			note,
			children: isAdmin() && a(Buttons$1, {
				service,
				full,
				disabled: !change
			})
		}),
		a(Trouble$1, { service }),
		a(Tabs, {
			name: `About ${service.Name}`,
			tabs: [
				{
					id: "",
					title: "Tasks",
					content: () => a(Tasks$1, {
						service,
						full
					})
				},
				...isJob(service) ? [{
					id: "runs",
					title: "Runs",
					content: () => a(Runs, {
						row: service,
						service: full
					})
				}] : [],
				{
					id: "logs",
					title: "Logs",
					content: () => a(LogView, { of: [service.ID] })
				},
				{
					id: "why",
					title: "Why",
					content: () => a(Why, { service })
				},
				{
					id: "spec",
					title: "Spec",
					content: () => a(Spec, { service })
				},
				{
					id: "charts",
					title: "Charts",
					content: () => a(ServiceLoad, { service })
				},
				...full && scaleRange(full) ? [{
					id: "scaling",
					title: "Scaling",
					content: () => a(Scaling, { service: full })
				}] : []
			]
		})
	] });
}
function Buttons$1({ service, full, disabled }) {
	const narrow = useNarrow();
	const never = service.CanRollBack ? void 0 : "The service has not been updated yet";
	const all = () => a($, { children: [
		isJob(service) && a("button", {
			type: "button",
			onClick: () => runNow(service),
			children: "Run now…"
		}),
		full?.Schedule && a("button", {
			type: "button",
			onClick: () => pauseSchedule(service, !isPaused(full)),
			children: [isPaused(full) ? "Resume" : "Pause", "…"]
		}),
		canScale(service) && a("button", {
			type: "button",
			onClick: () => scaleService(service),
			children: "Scale…"
		}),
		a("button", {
			type: "button",
			onClick: () => updateImage(service),
			children: "Update image…"
		}),
		a("button", {
			type: "button",
			disabled: !!never,
			title: never,
			onClick: () => rollBack(service),
			children: "Roll back…"
		}),
		!isJob(service) && a("button", {
			type: "button",
			onClick: () => restartService(service),
			children: "Restart…"
		}),
		a("button", {
			type: "button",
			onClick: () => removeService(service, () => go(href("services"))),
			children: "Remove…"
		})
	] });
	const menu = () => openDialog(`Actions for ${service.Name}`, () => a($, { children: [a("h2", { children: service.Name }), a("div", {
		class: "menu",
		children: all()
	})] }));
	return a("fieldset", {
		class: "buttons",
		disabled,
		"aria-label": "Actions",
		children: narrow ? a("button", {
			type: "button",
			"aria-haspopup": "dialog",
			onClick: menu,
			children: "Actions"
		}) : all()
	});
}
// src/logs/screen.tsx
var MAX_COLUMNS = 4;
var SUGGESTIONS = 12;
function LogsScreen() {
	useStore("Services");
	const names = param("of").split(",").filter(Boolean);
	const chosen = names.map(findService).filter((s) => s !== void 0);
	const split = param("split") === "1" && chosen.length > 1 && chosen.length <= MAX_COLUMNS;
	const set = (next) => setParams({ of: [...new Set(next)].join(",") });
	const rest = [...store.Services.values()].filter((s) => !chosen.includes(s));
	const add = (input) => {
		const found = findService(input.value.trim());
		if (!found) return;
		set([...names, found.Name]);
		input.value = "";
	};
	return a("div", {
		class: "d-screen",
		children: [a("div", {
			class: "d-head",
			children: [
				a("h1", { children: "Logs" }),
				names.map((name) => a("button", {
					type: "button",
					class: "d-chip",
					"aria-label": `Remove ${name}`,
					onClick: () => set(names.filter((n) => n !== name)),
					children: [
						name,
						findService(name) ? "" : " (removed)",
						" ",
						a("span", {
							"aria-hidden": "true",
							children: "×"
						})
					]
				}, name)),
				a("input", {
					list: "d-services",
					placeholder: "Add a service",
					"aria-label": "Add a service",
					autocomplete: "off",
					spellcheck: false,
					onInput: (e) => {
						if (!e.inputType) add(e.currentTarget);
					},
					onKeyDown: (e) => {
						if (e.key === "Enter") add(e.currentTarget);
					}
				}),
				a("datalist", {
					id: "d-services",
					children: rest.slice(0, 1e3).map((s) => a("option", { value: s.Name }, s.ID))
				}),
				a("span", { class: "space" }),
				chosen.length > 1 && chosen.length <= MAX_COLUMNS && a("button", {
					type: "button",
					"aria-pressed": split,
					onClick: () => setParams({ split: split ? "" : "1" }),
					children: split ? "Merge by time" : "Side by side"
				})
			]
		}), chosen.length > 0 ? a(LogView, {
			of: chosen.map((s) => s.ID),
			split
		}) : a(Suggestions, {
			services: rest,
			set
		})]
	});
}
function Suggestions({ services, set }) {
	const latest = services.sort((a, b) => (b.Updated ?? 0) - (a.Updated ?? 0) || compare(a.Name, b.Name)).slice(0, SUGGESTIONS);
	return a("div", {
		class: "empty",
		children: [a("h2", { children: latest.length > 0 ? "Choose a service" : "There are no services yet" }), a("div", {
			class: "d-suggestions",
			children: latest.map((s) => a("button", {
				type: "button",
				onClick: () => set([s.Name]),
				children: s.Name
			}, s.ID))
		})]
	});
}
// src/actions/remove.tsx
var FIELDS = {
	network: "Networks",
	secret: "Secrets",
	config: "Configs"
};
function removeObject(kind, row, named = []) {
	const users = [...store.Services.values()].filter((s) => s[FIELDS[kind]]?.includes(row.ID) || named.includes(s.ID));
	const running = users.some((s) => store.summary(s.ID).running > 0);
	confirmAction({
		title: `Remove the ${kind} ${row.Name}?`,
		label: "Remove",
		danger: true,
		typed: running ? row.Name : void 0,
		command: docker(kind, "rm", row.Name),
		children: a("p", { children: [users.length > 0 ? `Used by ${users.slice(0, 10).map((s) => s.Name).join(", ")}${users.length > 10 ? " and others" : ""}.` : "No service uses it.", " This cannot be undone."] }),
		run: async () => {
			await call("DELETE", `/${kind}s/${row.ID}`);
			toast(`${row.Name} is removed.`);
		}
	});
}
// src/parts/links.tsx
var MAX$1 = 12;
function ServiceLinks({ services, none }) {
	if (services.length === 0) return a("span", {
		class: "faint",
		children: none
	});
	return a("span", {
		class: "service-links",
		children: [services.slice(0, MAX$1).map((s, i) => a("span", { children: [i > 0 && ", ", a("a", {
			href: href("services", s.Name),
			children: s.Name
		})] }, s.ID)), services.length > MAX$1 && ` and ${services.length - MAX$1} more`]
	});
}
// src/volumes/protect.tsx
var PREFIX = "com.skep.protect.";
var MAX_WARNINGS = 2;
function ProtectionNotice() {
	const { value, error } = useProtection();
	if (!value || error) return error ? a("p", {
		class: "notice bad",
		role: "alert",
		children: ["The protection is unknown: ", error]
	}) : null;
	const { IsProtected, Target, Time, Error, IsRehearsal } = value;
	return a("section", {
		class: "notice d-protection",
		"aria-label": "Protection",
		children: [a("p", { children: [
			a(Mark, {
				kind: Error ? "failed" : Target && !IsRehearsal ? "running" : "waiting",
				label: ""
			}),
			" ",
			!IsProtected && a($, { children: [a("b", { children: "Protection is off." }), " Only services with their own labels have standbys and backups."] }),
			IsProtected && a($, { children: [
				a("b", { children: "Protection is on." }),
				" Services with volumes get standbys",
				Target ? `, and nightly backups in ${Target}.` : ", but no backups."
			] }),
			Target && Time && a($, { children: [
				" Their versions, secrets and images were last backed up ",
				a(Ago, { time: Time }),
				"."
			] }),
			IsRehearsal && a("span", {
				class: "waiting",
				children: " This swarm is a rehearsal, or its recovery has not ended, so it makes no backups."
			}),
			Error && a("span", {
				class: "failed",
				children: [" The backup of the stacks has failed: ", Error]
			})
		] }), mayChange() && a("span", {
			class: "buttons",
			children: [
				!IsProtected && a("button", {
					type: "button",
					onClick: turnOn,
					children: "Protect…"
				}),
				!Target && a("button", {
					type: "button",
					onClick: explainBackups,
					children: "Add backups…"
				}),
				IsProtected && a("button", {
					type: "button",
					onClick: () => turnOff(!!Target),
					children: "Turn off…"
				})
			]
		})]
	});
}
function turnOn() {
	confirmAction({
		title: "Give all stacks standbys?",
		label: "Protect",
		outlasts: true,
		command: skep("protect"),
		children: a("p", { children: "Each volume gets a copy on a second node, which takes over if the first one fails. This also applies to later services. A standby is not a backup." }),
		run: () => change(true)
	});
}
function turnOff(hasBackups) {
	confirmAction({
		title: "Turn off the protection?",
		label: "Turn off",
		danger: true,
		outlasts: true,
		typed: "off",
		command: skep("protect", "--off"),
		children: a("p", { children: ["Services get no further standbys and backups, unless their labels request them.", hasBackups && " The existing backups stay. The swarm forgets their key, so only your key file opens them."] }),
		run: () => change(false)
	});
}
function explainBackups() {
	openDialog("Add backups", (close) => a($, { children: [
		a("h2", { children: "Add backups" }),
		a("p", { children: [
			"Run this on your computer, with the ",
			a("code", { children: "--host" }),
			" or context of this swarm, and with the access keys of the bucket in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY:"
		] }),
		a(Copy, { text: "skep protect --to s3://BUCKET/PREFIX" }),
		a("p", { children: "The target can also be a directory that all nodes have mounted. The command writes skep-recovery.key below ~/.config/skep. Keep a copy outside of these servers: nothing can be restored without it." }),
		a("div", {
			class: "buttons",
			children: a("button", {
				type: "button",
				ref: first,
				onClick: close,
				children: "Close"
			})
		})
	] }));
}
async function change(isOn) {
	const { Version, Spec } = await get("/swarm");
	const labels = { ...Spec["Labels"] };
	const secret = labels[`${PREFIX}secret`];
	if (isOn) labels[`${PREFIX}to`] ??= "none";
	else for (const name of [
		"to",
		"secret",
		"since"
	]) delete labels[PREFIX + name];
	await call("POST", `/swarm/update?version=${Version.Index}`, {
		...Spec,
		Labels: labels
	});
	refresh();
	const warnings = (await get("/services")).flatMap(({ Spec, Protection }) => [
		...Protection?.NoBackups ? [`${Spec["Name"]} gets no backups: ${Protection.NoBackups}.`] : [],
		...Protection?.NoStandby ? [`${Spec["Name"]} gets no standby: ${Protection.NoStandby}.`] : [],
		...Protection?.Tie ? [`${Spec["Name"]} fails over only with skep volume use: ${Protection.Tie}.`] : []
	]);
	for (const name of secret && !isOn ? [secret, `${secret}-stacks`] : []) await call("DELETE", `/secrets/${encodeURIComponent(name)}`).catch(() => {});
	const more = warnings.length > MAX_WARNINGS ? [`skep protect prints all ${warnings.length} warnings.`] : [];
	toast([
		`Protection is ${isOn ? "on" : "off"}.`,
		...warnings.slice(0, MAX_WARNINGS),
		...more
	].join(" "));
}
// src/screens/data.tsx
function users(table, named, row) {
	const labels = named.get(row.Name) ?? [];
	return [...store.Services.values()].filter((s) => s[table]?.includes(row.ID) || labels.some((user) => user.id === s.ID));
}
function Labels({ of }) {
	return of ? a("span", {
		class: "soft",
		children: [
			" (",
			[...new Set(of.map((user) => user.label))].join(", "),
			")"
		]
	}) : null;
}
function useBackupKeys(table) {
	const secret = usePolled(table === "Secrets" && isAdmin() ? "/swarm" : void 0).value?.Spec.Labels?.[`${PREFIX}secret`];
	return A(() => secret ? [secret, `${secret}-stacks`] : [], [secret]);
}
function columns(table, named, none) {
	return [
		{
			id: "name",
			title: "Name",
			width: "minmax(10rem, 2fr)",
			cell: (d) => a("b", { children: d.Name }),
			sort: (d) => d.Name
		},
		{
			id: "stack",
			title: "Stack",
			width: "minmax(6rem, 1fr)",
			drop: 2,
			cell: (d) => a("span", {
				class: "soft",
				children: d.Stack
			}),
			sort: (d) => d.Stack ?? ""
		},
		{
			id: "services",
			title: "Used by",
			width: "minmax(10rem, 3fr)",
			cell: (d) => a($, { children: [a(ServiceLinks, {
				services: users(table, named, d),
				none: none(d)
			}), a(Labels, { of: named.get(d.Name) })] }),
			sort: (d) => users(table, named, d).length,
			first: -1
		},
		{
			id: "created",
			title: "Created",
			width: "8rem",
			first: -1,
			cell: (d) => a(Ago, { time: d.Created }),
			sort: (d) => d.Created ?? 0
		},
		{
			id: "updated",
			title: "Labels changed",
			width: "8rem",
			first: -1,
			drop: 3,
			cell: (d) => d.Updated === d.Created ? a("span", {
				class: "faint",
				children: "–"
			}) : a(Ago, { time: d.Updated }),
			sort: (d) => d.Updated ?? 0
		}
	];
}
function All$1({ table }) {
	const version = useStore(table, "Services");
	const { value: services, error } = useServices();
	const named = A(() => labelUsers(services ?? [], table), [services, table]);
	const keys = useBackupKeys(table);
	const none = (row) => keys.includes(row.Name) ? "backups of the swarm" : "no service";
	const list = A(() => columns(table, named, none), [
		named,
		table,
		keys
	]);
	if (!services && !error && store[table].size > 0) return a(Pending, { error: void 0 });
	const noun = table === "Secrets" ? "secret" : "config";
	return a(List, {
		name: `${noun}s`,
		rows: store[table],
		version,
		columns: list,
		sort: "name",
		actions: mayChange() ? [{
			key: "Delete",
			label: "remove",
			run: (d) => removeObject(noun, d, named.get(d.Name)?.map((user) => user.id)),
			when: (d) => !keys.includes(d.Name)
		}] : [],
		fields: (d) => ({
			name: d.Name,
			stack: d.Stack ?? "",
			service: users(table, named, d).map((s) => s.Name)
		}),
		hint: "Filter: name, service:web",
		small: (d) => a($, { children: [a("span", {
			class: "line1",
			children: a("b", { children: d.Name })
		}), a("span", {
			class: "line2",
			children: [
				users(table, named, d).map((s) => s.Name).join(", ") || none(d),
				" · ",
				a(Ago, { time: d.Created })
			]
		})] }),
		empty: table === "Secrets" ? a($, { children: [
			a("h1", { children: "No secrets yet" }),
			a("p", { children: "Passwords and keys, which only the services that use them can read. Create one with:" }),
			a(Copy, { text: "skep secret create db_password ./password.txt" })
		] }) : a($, { children: [
			a("h1", { children: "No configs yet" }),
			a("p", { children: "Files for services, the same on every node. Create one with:" }),
			a(Copy, { text: "skep config create nginx.conf ./nginx.conf" })
		] })
	});
}
var Secrets = () => a(All$1, { table: "Secrets" });
var Configs = () => a(All$1, { table: "Configs" });
// src/screens/events.tsx
var MAX = 5e3;
var PAST = 3600;
var RETRY$1 = 2e3;
var counter = 0;
function read(raw) {
	const a = raw.Actor?.Attributes ?? {};
	const service = a["com.docker.swarm.service.name"];
	const name = a["com.docker.swarm.task.name"] ?? a.name ?? short(raw.Actor?.ID ?? "");
	const shown = service ? withoutId(name) : name;
	const detail = Object.entries(a).filter(([k]) => k !== "name" && !k.startsWith("com.docker.")).map(([k, v]) => `${k}=${v}`).join("  ");
	const isFailure = /^(oom|kill|health_status: unhealthy)$/.test(raw.Action) || /^(exec_)?die$/.test(raw.Action) && a.exitCode !== "0";
	counter += 1;
	return {
		id: String(counter),
		time: (raw.timeNano ?? 0) / 1e9 || seconds(raw.time),
		type: raw.Type,
		action: raw.Action,
		node: raw.Node ?? "",
		name: shown,
		link: linkOf(raw, service ?? ""),
		detail,
		isFailure
	};
}
function linkOf(raw, service) {
	const id = raw.Actor?.ID ?? "";
	if (service) return href("services", service);
	if (raw.Type === "service") return href("services", store.Services.get(id)?.Name ?? id);
	if (raw.Type === "node") return href("nodes", store.Nodes.get(id)?.Name ?? id);
	if (raw.Type === "network" && store.Networks.has(id)) return `${href("networks")}?q=${encodeURIComponent(store.Networks.get(id)?.Name ?? "")}`;
	if (raw.Type === "secret" || raw.Type === "config") return href(`${raw.Type}s`);
	const own = store.Nodes.get(store.swarm?.NodeID ?? "")?.Name;
	return raw.Node && raw.Node !== own ? href("nodes", raw.Node) : href("this-host");
}
var clock = new Intl.DateTimeFormat(void 0, {
	hour: "2-digit",
	minute: "2-digit",
	second: "2-digit",
	hourCycle: "h23"
});
var COLUMNS$4 = [
	{
		id: "time",
		title: "Time",
		width: "4.5rem",
		cell: (e) => a("span", {
			title: moment$1(e.time),
			children: clock.format(e.time * 1e3)
		}),
		sort: (e) => e.time,
		first: -1
	},
	{
		id: "ago",
		title: "",
		width: "5.5rem",
		drop: 4,
		cell: (e) => a("span", {
			class: "faint",
			children: a(Ago, { time: e.time })
		})
	},
	{
		id: "type",
		title: "Type",
		width: "6rem",
		cell: (e) => a("span", {
			class: "soft",
			children: e.type
		}),
		sort: (e) => e.type
	},
	{
		id: "action",
		title: "Event",
		width: "minmax(11rem, 1fr)",
		cell: (e) => a("span", {
			class: e.isFailure ? "failed" : void 0,
			children: e.action
		}),
		sort: (e) => e.action
	},
	{
		id: "node",
		title: "Node",
		width: "minmax(6rem, 1fr)",
		drop: 3,
		cell: (e) => a("span", {
			class: "soft",
			children: e.node
		}),
		sort: (e) => e.node
	},
	{
		id: "name",
		title: "Object",
		width: "minmax(9rem, 2fr)",
		cell: (e) => a("b", { children: e.name }),
		sort: (e) => e.name
	},
	{
		id: "detail",
		title: "Details",
		width: "minmax(8rem, 4fr)",
		drop: 2,
		cell: (e) => a("span", {
			class: "faint one-line",
			title: e.detail,
			children: e.detail
		})
	}
];
function useEvents(paused) {
	const events = _(new Map());
	const held = _([]);
	const [state, setState] = s({
		version: 0,
		error: "",
		waiting: 0,
		missing: ""
	});
	const hold = _(paused);
	hold.current = paused;
	const show = () => {
		if (!hold.current) for (const event of held.current.splice(0)) events.current.set(event.id, event);
		for (const key of events.current.keys()) {
			if (events.current.size <= MAX) break;
			events.current.delete(key);
		}
		setState((old) => ({
			...old,
			version: old.version + 1,
			error: "",
			waiting: held.current.length
		}));
	};
	y(() => {
		const abort = new AbortController();
		let since = Math.floor(now()) - PAST;
		let timer = 0;
		const path = store.manages ? "/skep/v1/events" : "/events";
		const take = (line) => {
			const { Node, Missing } = line;
			if (Missing) return setState((old) => ({
				...old,
				missing: `Events of ${Node} are missing: ${Missing}`
			}));
			const event = read(line);
			since = Math.max(since, Math.floor(event.time) + 1);
			held.current.push(event);
			if (held.current.length > MAX) held.current.shift();
			nextFrame(show);
		};
		const follow = async () => {
			try {
				await stream(`${path}?since=${since}`, take, abort.signal);
			} catch (error) {
				if (abort.signal.aborted) return;
				setState((old) => ({
					...old,
					error: error instanceof Error ? error.message : String(error)
				}));
			}
			timer = window.setTimeout(follow, RETRY$1);
		};
		follow();
		return () => {
			abort.abort();
			clearTimeout(timer);
		};
	}, []);
	y(show, [paused]);
	return {
		events: events.current,
		...state
	};
}
function Events() {
	const [paused, setPaused] = s(false);
	const { events, version, error, waiting, missing } = useEvents(paused);
	const tools = A(() => a("button", {
		type: "button",
		"aria-pressed": paused,
		onClick: () => setPaused(!paused),
		children: paused ? `Continue${waiting ? ` (${waiting} new)` : ""}` : "Pause"
	}), [paused, waiting]);
	return a($, { children: [
		error && a("p", {
			class: "notice bad",
			role: "alert",
			children: error
		}),
		missing && a("p", {
			class: "notice",
			role: "status",
			children: missing
		}),
		a(List, {
			name: "events",
			rows: events,
			version,
			columns: COLUMNS$4,
			sort: "-time",
			href: (e) => e.link,
			label: (e) => `${e.type} ${e.name} ${e.action}`,
			fields: (e) => ({
				name: e.name,
				node: e.node,
				type: e.type,
				action: e.action,
				detail: e.detail
			}),
			hint: "Filter: name, node:m1, action:die",
			tools,
			small: (e) => a($, { children: [a("span", {
				class: "line1",
				children: [a("b", { children: e.name }), a("span", {
					class: "faint",
					children: clock.format(e.time * 1e3)
				})]
			}), a("span", {
				class: "line2",
				children: [
					e.type,
					" ",
					e.action,
					e.node && ` on ${e.node}`
				]
			})] }),
			empty: a($, { children: [a("h1", { children: "No events in the last hour" }), a("p", { children: "They appear here as soon as something happens." })] })
		})
	] });
}
// src/screens/failures.tsx
function Failures() {
	const { value, error } = useFailures();
	if (!value) return a(Pending, { error });
	const needed = value.Nodes.filter((n) => n.Problems.length > 0 || n.Failovers);
	return a($, { children: [a(Stale, { error }), a("div", {
		class: "d-page",
		children: [
			needed.every((n) => n.Problems.length === 0) && a("p", { children: "Any single host may fail." }),
			needed.map((node) => a("section", {
				class: "d-card",
				children: [
					a("h2", { children: [
						"If ",
						a("a", {
							href: href("nodes", node.Hostname),
							children: node.Hostname
						}),
						" fails"
					] }),
					node.Failovers?.map((text) => a("p", { children: text }, text)),
					node.Problems.map((p, i) => a("div", { children: [a("p", { children: p.Text }), p.Advice && a("p", {
						class: "soft",
						children: p.Advice
					})] }, i))
				]
			}, node.NodeID)),
			!!value.Unchecked && a("p", {
				class: "soft",
				children: [
					"Not checked: ",
					count(value.Unchecked, "node"),
					"."
				]
			})
		]
	})] });
}
// src/screens/networks.tsx
function members(network) {
	return [...store.Services.values()].filter((s) => network.Ingress ? (s.Ports?.length ?? 0) > 0 : s.Networks?.includes(network.ID));
}
function endpoints(network) {
	let sum = 0;
	for (const service of members(network)) for (const task of store.tasksOf(service.ID).values()) if (!ended(task)) sum += 1;
	return sum;
}
function hosts(subnet) {
	const prefix = Number(subnet.split("/")[1]);
	return subnet.includes(":") ? 1e400 : Math.max(0, 2 ** (32 - prefix) - 2);
}
var flags = (n) => [
	n.Ingress && "ingress",
	n.Encrypted && "encrypted",
	n.Internal && "internal",
	n.Attachable && "attachable"
].filter((f) => !!f);
var NETWORKS = [
	{
		id: "name",
		title: "Name",
		width: "minmax(9rem, 2fr)",
		cell: (n) => a("b", { children: n.Name }),
		sort: (n) => n.Name
	},
	{
		id: "driver",
		title: "Driver",
		width: "6rem",
		drop: 2,
		cell: (n) => a("span", {
			class: "soft",
			children: n.Driver
		}),
		sort: (n) => n.Driver ?? ""
	},
	{
		id: "subnet",
		title: "Subnet",
		width: "minmax(8rem, 3fr)",
		cell: (n) => (n.Subnets ?? []).join(", "),
		sort: (n) => n.Subnets?.[0] ?? ""
	},
	{
		id: "tasks",
		title: "Tasks",
		width: "5rem",
		right: true,
		first: -1,
		cell: endpoints,
		sort: endpoints
	},
	{
		id: "free",
		title: "Addresses",
		width: "6rem",
		right: true,
		drop: 3,
		first: -1,
		cell: (n) => size(n),
		sort: (n) => hosts(n.Subnets?.[0] ?? "/32")
	},
	{
		id: "services",
		title: "Connected services",
		width: "minmax(10rem, 4fr)",
		cell: (n) => a(ServiceLinks, {
			services: members(n),
			none: "none"
		}),
		sort: (n) => members(n).length,
		first: -1
	},
	{
		id: "options",
		title: "Options",
		width: "minmax(6rem, 1fr)",
		drop: 4,
		cell: (n) => a("span", {
			class: "soft",
			children: flags(n).join(", ")
		}),
		sort: (n) => flags(n).join()
	}
];
function size(network) {
	const all = hosts(network.Subnets?.[0] ?? "/32");
	return a("span", {
		class: endpoints(network) > all * .8 ? "waiting" : "soft",
		children: Number.isFinite(all) ? all.toLocaleString("en") : "plenty"
	});
}
var REMOVE = [{
	key: "Delete",
	label: "remove",
	run: (n) => removeObject("network", n),
	when: (n) => !n.Ingress
}];
function ports() {
	const found = new Map();
	for (const service of store.Services.values()) for (const text of service.Ports ?? []) {
		const [, port = "", target = "", protocol = ""] = /^(?:(.*):)?(\d+)(?:\/(\w+))?$/.exec(text) ?? ["", text];
		found.set(`${service.ID} ${text}`, {
			port,
			target,
			protocol,
			service
		});
	}
	return found;
}
var PORTS = [
	{
		id: "port",
		title: "Port",
		width: "6rem",
		right: true,
		cell: (p) => a("b", { children: p.port || "any" }),
		sort: (p) => Number(p.port) || 0
	},
	{
		id: "protocol",
		title: "Protocol",
		width: "6rem",
		cell: (p) => a("span", {
			class: "soft",
			children: p.protocol || "tcp"
		}),
		sort: (p) => p.protocol
	},
	{
		id: "service",
		title: "Service",
		width: "minmax(9rem, 3fr)",
		cell: (p) => a($, { children: [
			a(Mark, { kind: store.summary(p.service.ID).kind }),
			" ",
			p.service.Name
		] }),
		sort: (p) => p.service.Name
	},
	{
		id: "target",
		title: "Container port",
		width: "minmax(8rem, 3fr)",
		cell: (p) => p.target,
		sort: (p) => Number(p.target) || 0
	}
];
function Networks() {
	const version = useStore("Networks", "Services", "Tasks");
	const services = useStore("Services");
	const published = A(ports, [services]);
	return a(Tabs, {
		name: "Networks and ports",
		tabs: [{
			id: "networks",
			title: "Networks",
			count: store.Networks.size,
			content: () => a(All, { version })
		}, {
			id: "ports",
			title: "Published ports",
			count: published.size,
			content: () => a(Published, {
				ports: published,
				version
			})
		}]
	});
}
function All({ version }) {
	return a(List, {
		name: "networks",
		rows: store.Networks,
		version,
		columns: NETWORKS,
		sort: "name",
		actions: mayChange() ? REMOVE : [],
		fields: (n) => ({
			name: n.Name,
			stack: n.Stack ?? "",
			subnet: n.Subnets ?? [],
			service: members(n).map((s) => s.Name),
			option: flags(n)
		}),
		hint: "Filter: name, option:encrypted",
		small: (n) => a($, { children: [a("span", {
			class: "line1",
			children: [a("b", { children: n.Name }), a("span", {
				class: "soft",
				children: count(endpoints(n), "task")
			})]
		}), a("span", {
			class: "line2",
			children: [
				n.Subnets?.join(", "),
				" ",
				flags(n).join(", ")
			]
		})] }),
		empty: a($, { children: [
			a("h1", { children: "No networks yet" }),
			a("p", { children: "Services on the same overlay network reach each other by name. Create one with:" }),
			a(Copy, { text: "skep network create --driver overlay backend" })
		] })
	});
}
function Published({ ports, version }) {
	return a(List, {
		name: "ports",
		rows: ports,
		version,
		columns: PORTS,
		sort: "port",
		href: (p) => href("services", p.service.Name),
		label: (p) => `${p.port} of ${p.service.Name}`,
		fields: (p) => ({
			port: p.port,
			service: p.service.Name,
			stack: p.service.Stack ?? ""
		}),
		small: (p) => a($, { children: [a("span", {
			class: "line1",
			children: [a("b", { children: p.port }), a("span", {
				class: "soft",
				children: p.protocol
			})]
		}), a("span", {
			class: "line2",
			children: [
				p.service.Name,
				", port ",
				p.target
			]
		})] }),
		empty: a($, { children: [
			a("h1", { children: "No published ports" }),
			a("p", { children: "Every node answers on a published port. Publish one with:" }),
			a(Copy, { text: "skep service update --publish-add 8080:80 web" })
		] })
	});
}
// src/parts/meter.tsx
var HIGH = .9;
function Meter({ share, text, mark }) {
	return a("span", {
		class: "meter",
		children: [a("span", {
			class: "bar",
			"aria-hidden": "true",
			children: [a("i", {
				class: share > HIGH ? "high" : void 0,
				style: { width: `${Math.min(100, share * 100)}%` }
			}), mark !== void 0 && mark > 0 && a("em", { style: { left: `${Math.min(100, mark * 100)}%` } })]
		}), a("span", { children: text })]
	});
}
// src/screens/node-notice.tsx
function NodeNotice({ node }) {
	const { value } = usePolled(`/nodes/${node.ID}`, {
		read: get,
		pause: 2e3,
		isSmall: true
	});
	const reach = reachProblem(store, node);
	const message = value?.Status?.State === "ready" && value.Status.Message;
	if (node.State !== "ready" || !reach && !message) return null;
	return a("section", {
		class: "notice bad d-protection",
		"aria-label": "Problem",
		children: [a("p", { children: [reach && a("b", { children: [
			node.Name,
			" ",
			reach,
			". "
		] }), message && message.charAt(0).toUpperCase() + message.slice(1)] }), reach && isAdmin() && a("button", {
			type: "button",
			onClick: () => openDialog("Network doctor", (close) => a(Doctor, { close })),
			children: "Check the network…"
		})]
	});
}
function Doctor({ close }) {
	const [findings, setFindings] = s();
	const [error, setError] = s("");
	y(() => {
		const abort = new AbortController();
		get("/skep/v1/network/doctor", abort.signal).then(({ Findings }) => setFindings(["fault", "note"].flatMap((level) => Findings.filter((f) => f.Level === level))), (cause) => setError(String(cause.message ?? cause)));
		return () => abort.abort();
	}, []);
	return a($, { children: [
		a("h2", { children: [
			"The network as ",
			nodeName(store.swarm?.NodeID ?? ""),
			" sees it"
		] }),
		error ? a("p", {
			class: "error",
			role: "alert",
			children: error
		}) : !findings ? a("p", {
			class: "faint",
			children: "Probing the other nodes…"
		}) : findings.length === 0 && a("p", { children: "This node finds no fault." }),
		findings?.map((f, i) => a("div", {
			class: "d-fields",
			children: [a("p", { children: [
				a(Mark, {
					kind: f.Level === "fault" ? "failed" : "waiting",
					label: f.Level
				}),
				" ",
				f.Text
			] }), f.Commands.map((command) => a(Copy, { text: command }, command))]
		}, i)),
		a("p", { children: "This command checks from all nodes, and reads the firewall of each:" }),
		a(Copy, { text: skep("network", "doctor") }),
		a("div", {
			class: "buttons",
			children: a("button", {
				type: "button",
				ref: first,
				onClick: close,
				children: "Close"
			})
		})
	] });
}
// src/screens/nodes.tsx
function nodeKind(node) {
	if (node.State !== "ready") return node.State === "unknown" ? "waiting" : "failed";
	if (reachProblem(store, node)) return node.CutOff ? "failed" : "waiting";
	return node.Availability === "active" ? "running" : "off";
}
function nodeWord(node) {
	if (node.State !== "ready") return node.State ?? "unknown";
	if (reachProblem(store, node)) return node.CutOff ? "cut off" : reachProblem(store, node);
	return node.Availability === "drain" ? "drained" : node.Availability === "pause" ? "paused" : "ready";
}
function taskCount(node) {
	let sum = 0;
	for (const task of store.tasksOn(node.ID).values()) if (!ended(task) && wanted(task)) sum += 1;
	return sum;
}
var role = (n) => n.Leader ? "leader" : n.Role ?? "worker";
var cpuShare = (n) => (store.nodeLoad.get(n.ID)?.[0] ?? 0) / (n.Cpus || 1);
var memoryShare = (n) => (store.nodeLoad.get(n.ID)?.[1] ?? 0) / (n.Memory || 1);
var COLUMNS$3 = [
	{
		id: "state",
		title: "",
		width: "16px",
		cell: (n) => a(Mark, {
			kind: nodeKind(n),
			label: nodeWord(n)
		}),
		sort: (n) => [
			"failed",
			"waiting",
			"off",
			"running"
		].indexOf(nodeKind(n))
	},
	{
		id: "name",
		title: "Name",
		width: "minmax(8rem, 2fr)",
		cell: (n) => a("b", { children: n.Name }),
		sort: (n) => n.Name
	},
	{
		id: "status",
		title: "State",
		width: "minmax(7rem, 2.5fr)",
		cell: (n) => a(State, { node: n }),
		sort: nodeWord
	},
	{
		id: "role",
		title: "Role",
		width: "5.5rem",
		cell: (n) => a("span", {
			class: n.Role === "manager" ? void 0 : "soft",
			children: role(n)
		}),
		sort: (n) => [
			"leader",
			"manager",
			"observer",
			"worker"
		].indexOf(role(n))
	},
	{
		id: "tasks",
		title: "Tasks",
		width: "4rem",
		right: true,
		first: -1,
		cell: (n) => taskCount(n),
		sort: taskCount
	},
	{
		id: "cpu",
		title: "CPU",
		width: "9rem",
		drop: 1,
		first: -1,
		cell: (n) => store.nodeLoad.has(n.ID) && a(Meter, {
			share: cpuShare(n),
			text: percent(cpuShare(n))
		}),
		sort: cpuShare
	},
	{
		id: "memory",
		title: "Memory",
		width: "12rem",
		first: -1,
		drop: 3,
		cell: (n) => store.nodeLoad.has(n.ID) && a(Meter, {
			share: memoryShare(n),
			text: `${bytes(store.nodeLoad.get(n.ID)?.[1] ?? 0)} of ${bytes(n.Memory ?? 0)}`
		}),
		sort: memoryShare
	},
	{
		id: "address",
		title: "Address",
		width: "minmax(7rem, 1fr)",
		drop: 5,
		cell: (n) => a("span", {
			class: "soft",
			children: n.Address
		}),
		sort: (n) => n.Address ?? ""
	},
	{
		id: "version",
		title: "Version",
		width: "5rem",
		drop: 4,
		cell: (n) => a("span", {
			class: "soft",
			children: n.Version
		}),
		sort: (n) => n.Version ?? ""
	}
];
function State({ node }) {
	const kind = nodeKind(node);
	if (kind === "running") return a("span", {
		class: "soft",
		children: "ready"
	});
	return a("span", {
		class: kind === "off" ? void 0 : kind,
		children: [nodeWord(node), node.State !== "ready" && a($, { children: [" for ", a(Ago, {
			time: node.Since,
			ago: false
		})] })]
	});
}
var ACTIONS$1 = [
	{
		key: "d",
		label: "drain",
		run: (n) => setAvailability(n, "drain"),
		when: (n) => n.Availability !== "drain"
	},
	{
		key: "p",
		label: "pause",
		run: (n) => setAvailability(n, "pause"),
		when: (n) => n.Availability !== "pause"
	},
	{
		key: "a",
		label: "activate",
		run: (n) => setAvailability(n, "active"),
		when: (n) => n.Availability !== "active"
	},
	{
		key: "Delete",
		label: "remove",
		run: removeNode,
		when: (n) => n.State !== "ready"
	}
];
function addHost() {
	openDialog("Add a host", (close) => a($, { children: [
		a("h2", { children: "Add a host" }),
		a("p", { children: "Install Skep on it over SSH and let it join:" }),
		a(Copy, { text: "skep host add root@10.0.0.2" }),
		a("p", { children: "Or print the command to run on a host that already has an engine:" }),
		a(Copy, { text: "docker swarm join-token worker" }),
		a("div", {
			class: "buttons",
			children: a("button", {
				type: "button",
				ref: first,
				onClick: close,
				children: "Close"
			})
		})
	] }));
}
function Nodes() {
	const version = useStore("Nodes", "Tasks", "Load");
	return a(List, {
		name: "nodes",
		rows: store.Nodes,
		version,
		columns: COLUMNS$3,
		sort: "role",
		urgent: (n) => bad(nodeKind(n)),
		href: (n) => href("nodes", n.Name),
		label: (n) => n.Name,
		actions: mayChange() ? ACTIONS$1 : [],
		tools: mayChange() && a("button", {
			type: "button",
			onClick: addHost,
			children: "Add a host…"
		}),
		fields: (n) => ({
			name: n.Name,
			role: role(n),
			state: [nodeWord(n), n.State ?? ""],
			address: n.Address ?? "",
			version: n.Version ?? "",
			label: Object.entries(n.Labels ?? {}).map(([k, v]) => `${k}=${v}`)
		}),
		hint: "Filter: name, label:zone=a",
		small: (n) => a($, { children: [a("span", {
			class: "line1",
			children: [
				a(Mark, {
					kind: nodeKind(n),
					label: ""
				}),
				a("b", { children: n.Name }),
				a("span", {
					class: "soft",
					children: role(n)
				})
			]
		}), a("span", {
			class: "line2",
			children: [
				a(State, { node: n }),
				" · ",
				count(taskCount(n), "task"),
				store.nodeLoad.has(n.ID) && ` · ${percent(cpuShare(n))} CPU · ${percent(memoryShare(n))} memory`
			]
		})] }),
		empty: a("h1", { children: "No nodes" })
	});
}
// src/screens/node.tsx
var serviceOf = (t) => store.Services.get(t.Service ?? "");
var nodeOf = (t) => store.Nodes.get(t.Node ?? "");
var name = (t) => taskName(t, serviceOf(t), nodeOf(t));
var kind = (t) => wanted(t) || ended(t) || nodeOf(t)?.State === "down" ? kindOf$1(t, nodeOf(t)) : "off";
var since = (t) => sinceOf(t, nodeOf(t));
var word = (t) => !wanted(t) && !ended(t) && nodeOf(t)?.State === "ready" ? "stopping" : WORDS$3[kind(t)];
var COLUMNS$2 = [
	{
		id: "state",
		title: "",
		width: "16px",
		cell: (t) => a(Mark, {
			kind: kind(t),
			label: ""
		}),
		sort: (t) => SEVERITY.indexOf(kind(t))
	},
	{
		id: "name",
		title: "Task",
		width: "minmax(9rem, 2fr)",
		cell: (t) => a("b", { children: name(t) }),
		sort: name
	},
	{
		id: "status",
		title: "State",
		width: "minmax(8rem, 3fr)",
		cell: (t) => a("span", {
			title: t.Err && plainError(t.Err),
			children: [
				word(t),
				" ",
				a("span", {
					class: "faint",
					children: a(Ago, {
						time: since(t),
						ago: false
					})
				}),
				" ",
				t.Err && a("span", {
					class: kind(t),
					children: shortError(t.Err)
				})
			]
		}),
		sort: word
	},
	{
		id: "image",
		title: "Image",
		width: "minmax(8rem, 2fr)",
		drop: 2,
		cell: (t) => a("span", {
			class: "soft",
			children: t.Image ?? serviceOf(t)?.Image
		}),
		sort: (t) => t.Image ?? serviceOf(t)?.Image ?? ""
	},
	{
		id: "cpu",
		title: "CPU",
		width: "5rem",
		right: true,
		first: -1,
		cell: (t) => figure(t, 0),
		sort: (t) => store.taskLoad.get(t.ID)?.[0] ?? -1
	},
	{
		id: "memory",
		title: "Memory",
		width: "6rem",
		right: true,
		first: -1,
		cell: (t) => figure(t, 1),
		sort: (t) => store.taskLoad.get(t.ID)?.[1] ?? -1
	}
];
function figure(task, index) {
	const load = store.taskLoad.get(task.ID);
	return load ? index === 0 ? percent(load[0]) : bytes(load[1]) : a("span", {
		class: "faint",
		children: "–"
	});
}
function NodeScreen({ path: [key = ""] }) {
	const version = useStore("Nodes", "Tasks", "Services", "Load");
	const node = store.Nodes.get(key) ?? [...store.Nodes.values()].find((n) => n.Name === key);
	const showOld = param("old") === "1";
	const { rows, olds } = A(() => shown(node?.ID ?? "", showOld), [
		version,
		node?.ID,
		showOld
	]);
	const toggle = olds > 0 && a("button", {
		type: "button",
		"aria-pressed": showOld,
		onClick: () => setParams({ old: showOld ? "" : "1" }),
		children: [
			showOld ? "Hide" : "Show",
			" ",
			olds,
			" old"
		]
	});
	if (!node) return a("div", {
		class: "empty",
		children: [a("h1", { children: ["There is no node ", key] }), a("p", { children: ["It may have left the swarm. ", a("a", {
			href: href("nodes"),
			children: "All nodes"
		})] })]
	});
	return a($, { children: [
		a(Title, {
			kind: nodeKind(node),
			state: nodeWord(node),
			name: node.Name,
			note: a(Note, { node }),
			children: mayChange() && a(Buttons, { node })
		}),
		a(Overview, { node }),
		a(NodeNotice, { node }),
		a(Tabs, {
			name: `About ${node.Name}`,
			tabs: [{
				id: "tasks",
				title: "Tasks",
				count: rows.size,
				content: () => a(Tasks, {
					rows,
					version,
					tools: toggle
				})
			}, {
				id: "charts",
				title: "Charts",
				content: () => a(NodeLoad, { node })
			}]
		})
	] });
}
function Tasks({ rows, version, tools }) {
	return a(List, {
		name: "tasks",
		rows,
		version,
		columns: COLUMNS$2,
		sort: "name",
		urgent: (t) => bad(kind(t)),
		hint: "Filter: name, state:failed, stack:shop",
		tools,
		href: (t) => `${href("services", serviceOf(t)?.Name ?? "")}?task=${t.ID}`,
		label: name,
		fields: (t) => ({
			name: name(t),
			state: word(t),
			image: t.Image ?? serviceOf(t)?.Image ?? "",
			stack: serviceOf(t)?.Stack ?? ""
		}),
		small: (t) => a($, { children: [a("span", {
			class: "line1",
			children: [
				a(Mark, {
					kind: kind(t),
					label: ""
				}),
				a("b", { children: name(t) }),
				figure(t, 0)
			]
		}), a("span", {
			class: "line2",
			children: [
				word(t),
				" ",
				a(Ago, {
					time: since(t),
					ago: false
				}),
				" ",
				t.Err && a("span", {
					class: kind(t),
					children: shortError(t.Err)
				})
			]
		})] }),
		empty: a($, { children: [a("p", {
			class: "soft",
			children: "No tasks run on this node."
		}), tools] })
	});
}
function shown(node, withOld) {
	const all = [...store.tasksOn(node)].filter(([, t]) => t.State !== "shutdown");
	const present = all.filter(([, t]) => !ended(t));
	return {
		rows: new Map(withOld ? all : present),
		olds: all.length - present.length
	};
}
function Note({ node }) {
	const role = node.Leader ? "leader" : node.Role ?? "worker";
	if (node.State === "ready") return a($, { children: [
		role,
		" · ",
		nodeWord(node),
		" · up for ",
		a(Ago, {
			time: node.Since,
			ago: false
		})
	] });
	return a($, { children: [
		role,
		" · ",
		a("span", {
			class: "failed",
			children: [
				node.State,
				" for ",
				a(Ago, {
					time: node.Since,
					ago: false
				})
			]
		}),
		node.Message && `: ${node.Message}`
	] });
}
function Buttons({ node }) {
	const others = [
		"active",
		"pause",
		"drain"
	].filter((a) => a !== node.Availability);
	return a("span", {
		class: "buttons d-below",
		children: [others.map((a$1) => a("button", {
			type: "button",
			onClick: () => setAvailability(node, a$1),
			children: [TEXTS[a$1].label, "…"]
		}, a$1)), node.State !== "ready" && a("button", {
			type: "button",
			onClick: () => removeNode(node),
			children: "Remove…"
		})]
	});
}
function reserved(node) {
	let sum = [0, 0];
	for (const t of store.tasksOn(node.ID).values()) {
		const service = serviceOf(t);
		if (!ended(t) && wanted(t)) sum = [sum[0] + (service?.Cpu ?? 0), sum[1] + (service?.Memory ?? 0)];
	}
	return sum;
}
function Overview({ node }) {
	const load = store.nodeLoad.get(node.ID);
	const [cpu, memory] = reserved(node);
	const cores = node.Cpus || 1;
	const size = node.Memory || 1;
	const labels = Object.entries(node.Labels ?? {});
	return a(Facts$1, { facts: [
		["CPU", a(Meter, {
			share: (load?.[0] ?? 0) / cores,
			mark: cpu / cores,
			text: `${load ? load[0].toFixed(2) : "unknown"} of ${node.Cpus} cores${cpu ? `, ${cpu} reserved` : ""}`
		})],
		["Memory", a(Meter, {
			share: (load?.[1] ?? 0) / size,
			mark: memory / size,
			text: `${load ? bytes(load[1]) : "unknown"} of ${bytes(size)}${memory ? `, ${bytes(memory)} reserved` : ""}`
		})],
		["Address", node.Address],
		["Engine", `${node.Version ?? ""} · ${node.Os ?? ""}/${node.Arch ?? ""}`],
		["Labels", labels.length > 0 && labels.map(([k, v]) => a("a", {
			class: "chip",
			href: `${href("nodes")}?q=label:${encodeURIComponent(`${k}=${v}`)}`,
			children: [
				k,
				"=",
				v
			]
		}, k))]
	] });
}
// src/screens/this-host.tsx
var GATHER = 300;
var RETRY = 5e3;
function useList(path, type, keyOf, pick) {
	const [state, setState] = s({
		version: 0,
		error: ""
	});
	const load = F(async () => {
		try {
			const rows = new Map(pick(await get(path)).map((row) => [keyOf(row), row]));
			setState((old) => ({
				rows,
				version: old.version + 1,
				error: ""
			}));
		} catch (error) {
			setState((old) => ({
				...old,
				error: error instanceof Error ? error.message : String(error)
			}));
		}
	}, [path]);
	y(() => {
		const abort = new AbortController();
		let timer = 0;
		const soon = (pause) => {
			clearTimeout(timer);
			timer = window.setTimeout(load, pause);
		};
		const follow = async () => {
			load();
			const filters = encodeURIComponent(JSON.stringify({ type: [type] }));
			await stream(`/events?filters=${filters}`, () => soon(GATHER), abort.signal).catch(() => {});
			if (!abort.signal.aborted) timer = window.setTimeout(follow, RETRY);
		};
		follow();
		return () => {
			abort.abort();
			clearTimeout(timer);
		};
	}, [load]);
	return state;
}
var nameOf = (c) => (c.Names[0] ?? short(c.Id)).replace(/^\//, "");
var portsOf = (c) => [...new Set((c.Ports ?? []).map((p) => `${p.PublicPort ? `${p.PublicPort}:` : ""}${p.PrivatePort}/${p.Type}`))].join(", ");
function kindOf(c) {
	if (c.State === "running") return /unhealthy/.test(c.Status) ? "failed" : "running";
	if (c.State === "restarting") return "starting";
	return c.State === "dead" || c.State === "exited" && !/\((0|137|143)\)/.test(c.Status) ? "failed" : "off";
}
var imageOf = (c) => c.Image.startsWith("sha256:") ? short(c.Image) : c.Image.replace(/@sha256:.*/, "");
var CONTAINERS = [
	{
		id: "state",
		title: "",
		width: "16px",
		cell: (c) => a(Mark, {
			kind: kindOf(c),
			label: c.State
		}),
		sort: (c) => c.State
	},
	{
		id: "name",
		title: "Name",
		width: "minmax(9rem, 2fr)",
		cell: (c) => a(Name, { container: c }),
		sort: nameOf
	},
	{
		id: "image",
		title: "Image",
		width: "minmax(8rem, 2fr)",
		cell: (c) => a("span", {
			class: "soft",
			children: imageOf(c)
		}),
		sort: (c) => c.Image
	},
	{
		id: "status",
		title: "State",
		width: "minmax(9rem, 2fr)",
		cell: (c) => c.Status,
		sort: (c) => c.Status
	},
	{
		id: "ports",
		title: "Ports",
		width: "minmax(6rem, 1fr)",
		drop: 3,
		cell: portsOf,
		sort: portsOf
	},
	{
		id: "id",
		title: "ID",
		width: "7.5rem",
		drop: 5,
		cell: (c) => a("code", {
			class: "faint",
			children: short(c.Id)
		})
	}
];
function Name({ container }) {
	const name = withoutId(nameOf(container));
	return a("span", {
		title: nameOf(container),
		children: [a("b", { children: name }), a("span", {
			class: "faint",
			children: nameOf(container).slice(name.length)
		})]
	});
}
var IMAGES = [
	{
		id: "name",
		title: "Name",
		width: "minmax(10rem, 3fr)",
		cell: (i) => i.RepoTags?.length ? a("b", { children: i.RepoTags.join(", ") }) : a("span", {
			class: "faint",
			children: "without a name"
		}),
		sort: (i) => i.RepoTags?.[0] ?? "~"
	},
	{
		id: "size",
		title: "Size",
		width: "6rem",
		right: true,
		first: -1,
		cell: (i) => bytes(i.Size),
		sort: (i) => i.Size
	},
	{
		id: "created",
		title: "Built",
		width: "8rem",
		first: -1,
		cell: (i) => a(Ago, { time: i.Created }),
		sort: (i) => i.Created
	},
	{
		id: "id",
		title: "ID",
		width: "7.5rem",
		drop: 2,
		cell: (i) => a("code", {
			class: "faint",
			children: short(i.Id)
		})
	}
];
var VOLUMES = [
	{
		id: "name",
		title: "Name",
		width: "minmax(10rem, 2fr)",
		cell: (v) => a("b", { children: v.Name }),
		sort: (v) => v.Name
	},
	{
		id: "driver",
		title: "Driver",
		width: "6rem",
		cell: (v) => a("span", {
			class: "soft",
			children: v.Driver
		}),
		sort: (v) => v.Driver
	},
	{
		id: "created",
		title: "Created",
		width: "8rem",
		first: -1,
		cell: (v) => a(Ago, { time: v.CreatedAt }),
		sort: (v) => seconds(v.CreatedAt)
	},
	{
		id: "path",
		title: "Directory",
		width: "minmax(10rem, 3fr)",
		drop: 3,
		cell: (v) => a("span", {
			class: "soft",
			children: v.Mountpoint
		}),
		sort: (v) => v.Mountpoint
	}
];
async function act(container, action) {
	try {
		await call("POST", `/containers/${container.Id}/${action}`);
		toast(`${nameOf(container)}: ${action}ed`);
	} catch (error) {
		toast(error instanceof Error ? error.message : String(error), { bad: true });
	}
}
function stop(c) {
	confirmAction({
		title: `Stop ${nameOf(c)}?`,
		label: "Stop",
		command: `docker stop ${nameOf(c)}`,
		run: () => call("POST", `/containers/${c.Id}/stop`)
	});
}
function remove$1(noun, command, name, path) {
	confirmAction({
		title: `Remove the ${noun} ${name}?`,
		label: "Remove",
		danger: true,
		command: `docker ${command} ${name}`,
		typed: noun === "volume" ? name : void 0,
		run: () => call("DELETE", path)
	});
}
var ofTask = (c) => !!c.Labels?.["com.docker.swarm.task.id"];
var CONTAINER_ACTIONS = [
	{
		key: "s",
		label: "start",
		run: (c) => void act(c, "start"),
		when: (c) => c.State !== "running" && !ofTask(c)
	},
	{
		key: "r",
		label: "restart",
		run: (c) => void act(c, "restart"),
		when: (c) => c.State === "running" && !ofTask(c)
	},
	{
		key: "t",
		label: "stop",
		run: stop,
		when: (c) => c.State === "running" && !ofTask(c)
	},
	{
		key: "Delete",
		label: "remove",
		run: (c) => remove$1("container", "rm", nameOf(c), `/containers/${c.Id}`),
		when: (c) => !ofTask(c)
	}
];
var IMAGE_ACTIONS = [{
	key: "Delete",
	label: "remove",
	run: (i) => remove$1("image", "rmi", i.RepoTags?.[0] ?? short(i.Id), `/images/${encodeURIComponent(i.RepoTags?.[0] ?? i.Id)}`)
}];
var VOLUME_ACTIONS = [{
	key: "Delete",
	label: "remove",
	run: (v) => remove$1("volume", "volume rm", v.Name, `/volumes/${encodeURIComponent(v.Name)}`)
}];
var NO_CONTAINERS = new Map();
function ThisHost() {
	const containers = useList("/containers/json?all=1", "container", (c) => c.Id, (body) => body);
	const images = useList("/images/json", "image", (i) => i.Id, (body) => body);
	const volumes = useList("/volumes", "volume", (v) => v.Name, (body) => body.Volumes ?? []);
	const change = isAdmin();
	const error = containers.error || images.error || volumes.error;
	const busy = (list, content) => list.rows ? content() : a("div", {
		class: "empty",
		"aria-busy": !error
	});
	return a($, { children: [error && a("p", {
		class: "notice bad",
		role: "alert",
		children: error
	}), a(Tabs, {
		name: "Objects of this host",
		tabs: [
			{
				id: "containers",
				title: "Containers",
				count: containers.rows?.size,
				content: () => busy(containers, () => a(List, {
					name: "containers",
					rows: containers.rows ?? NO_CONTAINERS,
					version: containers.version,
					columns: CONTAINERS,
					sort: "name",
					urgent: (c) => kindOf(c) === "failed",
					actions: change ? CONTAINER_ACTIONS : [],
					fields: (c) => ({
						name: nameOf(c),
						image: c.Image,
						state: c.State,
						port: portsOf(c)
					}),
					hint: "Filter: name, state:running",
					small: (c) => a($, { children: [a("span", {
						class: "line1",
						children: [a(Mark, {
							kind: kindOf(c),
							label: c.State
						}), a("b", { children: withoutId(nameOf(c)) })]
					}), a("span", {
						class: "line2",
						children: [
							c.Status,
							" · ",
							imageOf(c)
						]
					})] }),
					empty: a($, { children: [
						a("h1", { children: "No containers yet" }),
						a("p", { children: "Start one with:" }),
						a(Copy, { text: "docker run --detach --publish 8080:80 nginx" })
					] })
				}))
			},
			{
				id: "images",
				title: "Images",
				count: images.rows?.size,
				content: () => busy(images, () => a(List, {
					name: "images",
					rows: images.rows ?? NO_CONTAINERS,
					version: images.version,
					columns: IMAGES,
					sort: "name",
					actions: change ? IMAGE_ACTIONS : [],
					fields: (i) => ({
						name: i.RepoTags ?? [],
						id: i.Id
					}),
					hint: "Filter: name",
					small: (i) => a($, { children: [a("span", {
						class: "line1",
						children: a("b", { children: i.RepoTags?.[0] ?? short(i.Id) })
					}), a("span", {
						class: "line2",
						children: [
							bytes(i.Size),
							" · ",
							a(Ago, { time: i.Created })
						]
					})] }),
					empty: a($, { children: [a("h1", { children: "No images yet" }), a("p", { children: "They are pulled when a container needs them." })] })
				}))
			},
			{
				id: "volumes",
				title: "Volumes",
				count: volumes.rows?.size,
				content: () => busy(volumes, () => a(List, {
					name: "volumes",
					rows: volumes.rows ?? NO_CONTAINERS,
					version: volumes.version,
					columns: VOLUMES,
					sort: "name",
					actions: change ? VOLUME_ACTIONS : [],
					fields: (v) => ({
						name: v.Name,
						driver: v.Driver
					}),
					hint: "Filter: name",
					small: (v) => a($, { children: [a("span", {
						class: "line1",
						children: a("b", { children: v.Name })
					}), a("span", {
						class: "line2",
						children: [
							v.Driver,
							" · ",
							a(Ago, { time: v.CreatedAt })
						]
					})] }),
					empty: a($, { children: [
						a("h1", { children: "No volumes yet" }),
						a("p", { children: "Data that outlives its container. Create one with:" }),
						a(Copy, { text: "docker volume create data" })
					] })
				}))
			}
		]
	})] });
}
// src/stacks/keys.tsx
var KEYS = "/skep/v1/stack-keys";
var title = (key) => key.Comment || key.ID;
var rights = (key) => key.Previews ? `the previews of ${key.Stack}` : `${key.Stack} and its previews`;
var warning = (key) => key.HostAccess.length > 0 && `${key.Stack} reaches its nodes, and so does the key, through ${key.HostAccess.join(", ")}.`;
function Keys({ stack }) {
	const { value, error } = usePolled(isAdmin() ? KEYS : void 0, {
		read: get,
		pause: 5e3
	});
	if (!isAdmin()) return a("div", {
		class: "empty",
		children: a("p", { children: "Only admins see the keys of pipelines." })
	});
	if (!value) return a(Pending, { error });
	const keys = value.filter((key) => !stack || key.Stack === stack);
	return a($, { children: [a(Stale, { error }), a("div", {
		class: "d-page",
		children: [a("div", {
			class: "d-compare",
			children: [
				a("p", {
					class: "soft",
					children: ["With an SSH key, a pipeline deploys one stack and nothing else.", keys.length === 0 && " There is no key yet."]
				}),
				a("span", { class: "space" }),
				mayChange() && a("button", {
					type: "button",
					onClick: () => openDialog("Add a key", (close) => a(Add, {
						stack: stack ?? "",
						close
					})),
					children: "Add a key…"
				})
			]
		}), keys.map((key) => a("section", {
			class: "d-card",
			"aria-label": title(key),
			children: [
				a("div", {
					class: "d-compare",
					children: [
						a("h2", {
							class: "d-break",
							children: title(key)
						}),
						a("span", { class: "space" }),
						mayChange() && a("button", {
							type: "button",
							onClick: () => remove(key),
							children: "Remove…"
						})
					]
				}),
				a(Facts$1, { facts: [
					["Deploys", rights(key) + (key.HasServices ? "" : " (not deployed yet)")],
					["Further host names", key.Hosts.join(", ")],
					["Further ports", key.Ports.join(", ")],
					["Last used", key.UsedAt ? a(Ago, { time: key.UsedAt }) : "never"],
					["Added", a(Ago, { time: key.CreatedAt })],
					["Fingerprint", key.Fingerprint]
				] }),
				warning(key) && a("p", {
					class: "waiting",
					children: warning(key)
				})
			]
		}, key.ID))]
	})] });
}
function remove(key) {
	confirmAction({
		title: `Remove the key ${title(key)}?`,
		label: "Remove",
		danger: true,
		command: skep("stack", "key", "rm", key.ID),
		children: a("p", { children: [
			"It no longer deploys ",
			rights(key),
			", and its connections end. The services keep running."
		] }),
		run: () => call("DELETE", `${KEYS}/${key.ID}`).then(refresh)
	});
}
function Add(props) {
	const [stack, setStack] = s(props.stack);
	const [publicKey, setPublicKey] = s("");
	const [previews, setPreviews] = s(false);
	const [granted, setGranted] = s("");
	const words = granted.split(/[\s,]+/).filter(Boolean);
	const isPort = (word) => /^\d+$/.test(word);
	const run = async () => {
		if (publicKey.includes("PRIVATE KEY")) throw new Error("This is a private key, so it was not sent. Paste the file that ends with .pub.");
		const key = await call("POST", KEYS, {
			Stack: stack,
			PublicKey: publicKey,
			Previews: previews,
			Hosts: words.filter((word) => !isPort(word)),
			Ports: words.filter(isPort).map(Number)
		});
		refresh();
		toast(`With this key, ssh://root@MANAGER deploys ${rights(key)}.`);
	};
	const flags = [...previews ? ["--previews"] : [], ...words.flatMap((word) => [isPort(word) ? "--port" : "--host", word])];
	return a(Confirm, {
		title: "Add a key",
		label: "Add",
		close: props.close,
		run,
		disabled: !stack || !publicKey.trim(),
		command: skep("stack", "key", "add", ...flags, stack || "STACK", "deploy.pub"),
		children: [
			!props.stack && a("label", {
				class: "field",
				children: [a("span", { children: "Stack" }), a("input", {
					value: stack,
					onInput: (e) => setStack(e.currentTarget.value),
					ref: first,
					autocomplete: "off",
					spellcheck: false
				})]
			}),
			a("label", {
				class: "field",
				children: [a("span", { children: "Public key (the contents of deploy.pub)" }), a("textarea", {
					rows: 3,
					value: publicKey,
					onInput: (e) => setPublicKey(e.currentTarget.value),
					ref: first,
					spellcheck: false
				})]
			}),
			a("label", {
				class: "field",
				children: [a("span", { children: "Host names and ports besides those that the stack has" }), a("input", {
					value: granted,
					onInput: (e) => setGranted(e.currentTarget.value),
					placeholder: "*.example.com 8080",
					autocomplete: "off",
					spellcheck: false
				})]
			}),
			a("label", {
				class: "d-check",
				children: [a("input", {
					type: "checkbox",
					checked: previews,
					onChange: (e) => setPreviews(e.currentTarget.checked)
				}), a("span", { children: "Only the previews of the stack" })]
			})
		]
	});
}
// src/stacks/history.ts
function stateAt(history, id, now, tried = false) {
	const state = new Map();
	const position = history.findIndex((d) => d.ID === id);
	const older = history.slice(position);
	const names = new Set([...now.keys(), ...history.flatMap((d) => d.Services.map((s) => s.Name))]);
	for (const name of names) {
		const before = older.map((d) => d.Services.find((s) => s.Name === name && (!s.Reverted || tried && d.ID === id))).find(Boolean);
		if (before) {
			if (before.Change !== "removed") state.set(name, before.Spec);
			continue;
		}
		const later = history.toReversed().map((d) => d.Services.find((s) => s.Name === name)).find(Boolean);
		if (!later) state.set(name, now.get(name));
		else if (later.Change !== "created") state.set(name, void 0);
	}
	return state;
}
function compareStates(old, next, names) {
	const out = [];
	for (const name of [...new Set([...old.keys(), ...next.keys()])].sort()) {
		const [a, b] = [old.get(name), next.get(name)];
		const both = old.has(name) && next.has(name);
		if (!old.has(name)) out.push({
			name,
			kind: b ? "created" : "unknown",
			changes: b ? differences(void 0, b, names) : []
		});
		else if (!next.has(name)) out.push({
			name,
			kind: "removed",
			changes: []
		});
		else if (both && a && b) {
			const found = differences(a, b, names);
			if (found.length > 0) out.push({
				name,
				kind: "updated",
				changes: found
			});
		} else if (both && a !== b) out.push({
			name,
			kind: "unknown",
			changes: []
		});
	}
	return out;
}
function ownName(stack, name) {
	return name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
}
function tag(spec) {
	const name = shortImage(image(spec));
	return name.slice(name.lastIndexOf("/") + 1).split(":")[1] ?? "latest";
}
function describe$1(stack, history, deploy) {
	const older = history.slice(history.indexOf(deploy) + 1);
	return deploy.Services.filter((s) => !s.Inherited).map((s) => {
		const name = ownName(stack, s.Name);
		if (s.Change === "created") return `+ ${name}`;
		if (s.Change === "removed") return `− ${name}`;
		const before = older.map((d) => d.Services.find((o) => o.Name === s.Name && !o.Reverted)).find(Boolean)?.Spec;
		if (!before) return name;
		if (image(before) !== image(s.Spec) && tag(before) !== tag(s.Spec)) return `${name} ${tag(before)} → ${tag(s.Spec)}`;
		const found = differences(before, s.Spec);
		const [only] = found;
		if (!only) return `${name} restarted`;
		if (found.length > 1) return `${name}: ${count(found.length, "setting")}`;
		return only.name === "deploy.replicas" ? `${name} ${only.old} → ${only.new} replicas` : `${name}: ${only.name}`;
	});
}
function moment(time) {
	return moment$1(seconds(time));
}
var hasFailed = (deploy) => deploy.State === "failed" || deploy.State === "reverting";
// src/stacks/back.tsx
async function goBack(stack, deploy, history) {
	const path = `/skep/v1/stacks/${encodeURIComponent(stack)}`;
	let now;
	let plan;
	try {
		[now, plan] = await Promise.all([present(stack).then(specs), call("POST", `${path}/plan`, { Rollback: {
			Deploy: deploy.ID,
			Prune: true
		} })]);
	} catch (error) {
		return toast(String(error instanceof Error ? error.message : error), { bad: true });
	}
	const removed = plan.Remove;
	const work = [...removed, ...plan.Services.filter((s) => s.Change !== "keep").map((s) => s.Name)];
	if (work.length === 0) return toast([`No service of ${stack} would change.`, ...plan.Warnings].join(" "));
	const list = compareStates(now, stateAt(history, deploy.ID, now), NAMES$1).filter((d) => work.includes(d.name));
	const isRisky = removed.length + plan.Questions.length > 0;
	confirmAction({
		title: `Return ${stack} to the deploy of ${moment(deploy.Time)}?`,
		label: `Change ${count(work.length, "service")}`,
		danger: isRisky,
		typed: isRisky ? stack : void 0,
		command: skep("stack", "rollback", ...removed.length > 0 ? ["--prune"] : [], stack, deploy.ID),
		children: a($, { children: [
			a("div", {
				class: "d-scrolled",
				children: a(Differences, {
					stack,
					list
				})
			}),
			plan.Questions.map((question) => a("p", {
				class: "error",
				children: question
			}, question)),
			plan.Warnings.map((warning) => a("p", {
				class: "waiting",
				children: warning
			}, warning))
		] }),
		run: async () => {
			await call("POST", `${path}/apply`, {
				Rollback: {
					Deploy: deploy.ID,
					Prune: removed.length > 0
				},
				Accepted: plan.Questions
			});
			refresh();
			toast(`The rollback of ${stack} has begun.`);
			setParams({
				tab: "deploy",
				deploy: "",
				with: ""
			});
		}
	});
}
// src/stacks/deploys.tsx
var WORDS = {
	created: "new",
	removed: "removed",
	updated: "",
	unknown: "its settings at that time are no longer known"
};
async function present(stack, signal) {
	const filters = JSON.stringify({ label: [`com.docker.stack.namespace=${stack}`] });
	const services = await get(`/services?filters=${encodeURIComponent(filters)}`, signal);
	return new Map(services.map((s) => [s.Spec.Name, s]));
}
function specs(services) {
	return new Map([...services].map(([name, s]) => [name, s.Spec]));
}
var deployPath = (stack) => `/skep/v1/stacks/${encodeURIComponent(stack)}/deploy`;
function ifMissing(fallback) {
	return (cause) => {
		if (cause instanceof ApiError && cause.status === 404) return fallback;
		throw cause;
	};
}
var ROLLOUT = {
	read: (path, signal) => get(path, signal).catch(ifMissing(void 0)),
	pause: 1e3,
	isSmall: true
};
function usePast(stack) {
	useStore("Services");
	const [loaded, setLoaded] = s();
	const [error, setError] = s("");
	const latest = usePolled(loaded?.history.some((d) => d.State) ? deployPath(stack) : void 0, ROLLOUT);
	const versions = [...store.Services.values()].filter((s) => s.Stack === stack).reduce((sum, s) => sum + (s.Version ?? 0), 0);
	y(() => {
		const abort = new AbortController();
		const history = get(`/skep/v1/stacks/${encodeURIComponent(stack)}/history`, abort.signal).catch(ifMissing([]));
		Promise.all([history, present(stack, abort.signal)]).then(([history, now]) => {
			setLoaded({
				history,
				now: specs(now)
			});
			setError("");
		}, (cause) => abort.signal.aborted || setError(String(cause.message ?? cause)));
		return () => abort.abort();
	}, [
		stack,
		versions,
		latest.value?.ID,
		latest.value?.State
	]);
	return {
		value: loaded && {
			...loaded,
			latest: latest.value
		},
		error: error || (latest.error ?? "")
	};
}
function History({ stack, past: { value, error } }) {
	if (!value) return a(Pending, { error });
	if (value.history.length === 0) return a("div", {
		class: "empty",
		children: [a("h2", { children: "No deploys are known" }), a("p", {
			class: "soft",
			children: "The next one will appear here."
		})]
	});
	return a($, { children: [a(Stale, { error }), a(Deploys, {
		stack,
		history: value.history,
		now: value.now
	})] });
}
function Deploys({ stack, history, now }) {
	const chosen = history.find((d) => d.ID === param("deploy")) ?? history[0];
	const position = chosen ? history.indexOf(chosen) : 0;
	const other = param("with") || history[position + 1]?.ID || "";
	const differences = A(() => {
		if (!chosen) return [];
		const own = stateAt(history, chosen.ID, now, true);
		if (other === "now") return compareStates(own, now, NAMES$1);
		const base = other ? stateAt(history, other, now) : new Map();
		return history.findIndex((d) => d.ID === other) < position && other ? compareStates(own, base, NAMES$1) : compareStates(base, own, NAMES$1);
	}, [
		history,
		now,
		chosen,
		other
	]);
	if (!chosen) return null;
	return a("div", {
		class: "d-history",
		children: [a("ol", {
			"aria-label": "Deploys",
			children: history.map((d, i) => a("li", { children: a("button", {
				type: "button",
				"aria-pressed": d === chosen,
				onClick: () => setParams({
					deploy: d.ID,
					with: ""
				}),
				children: [
					a("span", {
						class: "soft",
						children: [
							d.Number && `version ${d.Number} · `,
							a(Ago, { time: d.Time }),
							d.Author && ` by ${d.Author}`,
							i === 0 && " · latest",
							hasFailed(d) && a($, { children: [" · ", a("span", {
								class: "failed",
								children: "failed"
							})] })
						]
					}),
					a("span", { children: describe$1(stack, history, d).slice(0, 6).join(", ") }),
					d.Commit && a("span", {
						class: "faint",
						children: ["commit ", d.Commit]
					})
				]
			}) }, d.ID))
		}), a("section", {
			"aria-label": "Differences",
			children: [a("div", {
				class: "d-compare",
				children: [
					a("label", { children: [
						"Compared with",
						" ",
						a("select", {
							value: other,
							onChange: (e) => setParams({
								deploy: chosen.ID,
								with: e.currentTarget.value
							}),
							children: [
								a("option", {
									value: "now",
									children: "the present state"
								}),
								history.filter((d) => d !== chosen).map((d) => a("option", {
									value: d.ID,
									children: moment(d.Time)
								}, d.ID)),
								position === history.length - 1 && a("option", {
									value: "",
									children: "nothing"
								})
							]
						})
					] }),
					a("span", { class: "space" }),
					mayChange() && a("button", {
						type: "button",
						disabled: hasFailed(chosen),
						onClick: () => void goBack(stack, chosen, history),
						children: "Return to this deploy…"
					})
				]
			}), a(Differences, {
				stack,
				list: differences
			})]
		})]
	});
}
function Differences({ stack, list }) {
	if (list.length === 0) return a("p", {
		class: "soft",
		children: "There are no differences."
	});
	return a($, { children: list.map((d) => a("section", {
		class: "d-card",
		children: [a("h3", { children: [
			ownName(stack, d.name),
			" ",
			a("span", {
				class: "soft d-plain",
				children: WORDS[d.kind]
			})
		] }), d.changes.length > 0 && a(Changes, {
			list: d.changes,
			none: ""
		})]
	}, d.name)) });
}
// src/stacks/steps.ts
var OUTCOMES = {
	running: ["starting", "A deploy is in progress"],
	succeeded: ["done", "The last deploy has succeeded"],
	reverting: ["failed", "The deploy has failed, and is being rolled back"],
	failed: ["failed", "The last deploy has failed"]
};
var VERBS = {
	create: "Creating",
	update: "Updating",
	remove: "Removing",
	keep: "Not changed; starting"
};
function stepState(step, all) {
	if (step.Change === "keep" && step.State !== "applied") return ["off", "Not changed"];
	switch (step.State) {
		case "waiting": return ["waiting", `Waiting for ${step.After.filter((name) => all.some((other) => other.Service === name && other.State !== "done")).join(", ") || "other services"}`];
		case "applied": return ["starting", step.IsJob && step.Change !== "remove" ? "Running" : VERBS[step.Change]];
		case "done": return ["done", step.Change === "remove" ? "Removed" : step.IsJob ? "Completed" : "Converged"];
		case "skipped": return ["off", "Not changed"];
		case "reverting": return ["starting", "Returning to the previous version"];
		case "reverted": return ["off", step.Change === "create" ? "Removed again" : "Returned to the previous version"];
		case "kept": return ["waiting", step.Change === "remove" ? "Removed" : step.IsJob ? "Its changes to data are not undone" : "Not rolled back"];
	}
}
// src/stacks/rollout.tsx
var LINES = 30;
function RolloutNotice({ rollout }) {
	if (rollout.State === "succeeded") return null;
	const [kind, text] = OUTCOMES[rollout.State];
	return a("p", {
		class: `notice d-break${hasFailed(rollout) ? " bad" : ""}`,
		role: "note",
		children: [
			a(Mark, {
				kind,
				label: ""
			}),
			" ",
			a("b", { children: text }),
			rollout.Errors[0] && `: ${rollout.Errors[0]}`,
			" ",
			a("button", {
				type: "button",
				class: "d-link",
				onClick: () => setParams({
					tab: "deploy",
					q: "",
					sort: ""
				}),
				children: "steps"
			})
		]
	});
}
function RolloutTab({ stack, rollout, past: { history, now } }) {
	const { ID, StartedAt, EndedAt, Steps } = rollout;
	const [kind, text] = OUTCOMES[rollout.State];
	const earlier = history.filter((d) => seconds(d.Time) < seconds(StartedAt));
	const good = earlier.find((d) => !hasFailed(d));
	const differences = A(() => {
		if (!history.some((d) => d.ID === ID)) return [];
		return compareStates(earlier[0] ? stateAt(history, earlier[0].ID, now) : new Map(), stateAt(history, ID, now, true), NAMES$1);
	}, [
		history,
		now,
		ID
	]);
	return a("div", {
		class: "d-page",
		children: [
			a("div", {
				class: "d-compare",
				children: [
					a("h2", {
						"aria-live": "polite",
						children: [
							a(Mark, {
								kind,
								label: ""
							}),
							" ",
							text
						]
					}),
					a("span", {
						class: "soft",
						children: [
							"began ",
							a(Ago, { time: StartedAt }),
							EndedAt && `, took ${duration(seconds(EndedAt) - seconds(StartedAt))}`
						]
					}),
					a("span", { class: "space" }),
					mayChange() && rollout.State === "running" && a("button", {
						type: "button",
						onClick: () => cancel(stack),
						children: "Cancel the deploy…"
					}),
					mayChange() && EndedAt && good && a("button", {
						type: "button",
						onClick: () => void goBack(stack, good, history),
						children: "Roll back…"
					})
				]
			}),
			rollout.Errors.filter((error) => !Steps.some((step) => step.Error.includes(error))).map((error, i) => a("p", {
				class: "error",
				children: error
			}, i)),
			a("ol", {
				class: "d-steps",
				"aria-label": "Steps",
				children: Steps.map((step) => a(StepRow, {
					stack,
					step,
					all: Steps
				}, `${step.Service} ${step.Change}`))
			}),
			differences.length > 0 && a("section", {
				class: "d-fields",
				"aria-label": "Differences",
				children: [a("h2", { children: "Differences" }), a(Differences, {
					stack,
					list: differences
				})]
			})
		]
	});
}
function StepRow({ stack, step, all }) {
	const [kind, text] = stepState(step, all);
	const service = findService(step.Service);
	const tasks = service && kind === "starting" && !step.IsJob && store.summary(service.ID);
	const name = ownName(stack, step.Service);
	return a("li", { children: [a("b", { children: [
		a(Mark, {
			kind: step.Error ? "failed" : kind,
			label: ""
		}),
		" ",
		service ? a("a", {
			href: href("services", step.Service),
			children: name
		}) : name
	] }), a("div", { children: [
		step.Error && a("p", {
			class: "failed",
			children: step.Error
		}),
		a("p", {
			class: "soft",
			children: [text, tasks && `: ${tasks.running} of ${tasks.target} tasks running`]
		}),
		store.Tasks.has(step.Task) && a(LastLines, {
			task: step.Task,
			tail: LINES
		}, step.Task)
	] })] });
}
function cancel(stack) {
	confirmAction({
		title: `Cancel the deploy of ${stack}?`,
		label: "Cancel the deploy",
		danger: true,
		children: a("p", { children: "Changed services return to their previous version. Changes that jobs have made to data are not undone." }),
		run: () => call("DELETE", deployPath(stack)).then(refresh)
	});
}
// src/stacks/screen.tsx
var COLUMNS$1 = [
	{
		id: "state",
		title: "",
		width: "16px",
		cell: (s) => a(Mark, { kind: s.kind }),
		sort: (s) => SEVERITY.indexOf(s.kind)
	},
	{
		id: "name",
		title: "Name",
		width: "minmax(9rem, 1fr)",
		cell: (s) => a("b", { children: s.name }),
		sort: (s) => s.name
	},
	{
		id: "trouble",
		title: "State",
		width: "minmax(8rem, 4fr)",
		cell: (s) => a(Trouble, { stack: s })
	},
	{
		id: "services",
		title: "Services",
		width: "5rem",
		drop: 1,
		right: true,
		first: -1,
		cell: (s) => s.services.length,
		sort: (s) => s.services.length
	},
	{
		id: "tasks",
		title: "Tasks",
		width: "6rem",
		right: true,
		first: -1,
		cell: (s) => `${s.running}/${s.target}`,
		sort: (s) => s.target
	},
	{
		id: "updated",
		title: "Last deploy",
		width: "8rem",
		first: -1,
		cell: (s) => a(Ago, { time: s.deploys?.Latest?.Time }),
		sort: (s) => seconds(s.deploys?.Latest?.Time)
	}
];
function Trouble({ stack }) {
	const services = stack.problems.flatMap((p) => p.subject.service ?? []).map((s) => `${ownName(stack.name, s.Name)}: ${trouble(store.summary(s.ID))}`);
	const hosts = stack.hosts.filter((h) => h.obstacle).map((h) => `${h.address}: ${h.obstacle}`);
	const data = stack.risks.filter((r) => r.kind !== "waiting").map((r) => `${r.name}: ${r.text}`);
	const text = [
		...hasFailed(stack.deploys?.Latest ?? {}) ? ["the last deploy has failed"] : [],
		...services,
		...hosts,
		...data
	].join("; ");
	return text ? a("span", {
		class: stack.kind,
		title: text,
		children: text
	}) : a(PreviewNote, { services: stack.services });
}
function StacksScreen() {
	const { all, error } = useApplications();
	const rows = A(() => new Map(all.filter((a) => a.isStack).map((a) => [a.name, a])), [all]);
	return a($, { children: [a(Stale, { error }), a(List, {
		name: "stacks",
		rows,
		version: 0,
		columns: COLUMNS$1,
		sort: "name",
		urgent: (s) => bad(s.kind),
		href: (s) => href("stacks", s.name),
		label: (s) => s.name,
		fields: (s) => ({
			name: s.name,
			service: s.services.map((o) => o.Name),
			state: [WORDS$3[s.kind], bad(s.kind) ? "bad" : "ok"]
		}),
		small: (s) => a($, { children: [a("span", {
			class: "line1",
			children: [
				a(Mark, { kind: s.kind }),
				a("b", { children: s.name }),
				s.running,
				"/",
				s.target
			]
		}), a("span", {
			class: "line2",
			children: bad(s.kind) ? a(Trouble, { stack: s }) : a($, { children: [
				count(s.services.length, "service"),
				" ",
				a(PreviewNote, { services: s.services })
			] })
		})] }),
		empty: a($, { children: [
			a("h2", { children: "No stacks yet" }),
			a("p", { children: "A stack is a group of services from one Compose file. To deploy one, run this next to the file:" }),
			a(Copy, { text: "skep up" })
		] })
	})] });
}
function StackScreen({ name }) {
	const stack = useApplications().all.find((a) => a.isStack && a.name === name);
	const services = A(() => new Map(stack?.services.map((s) => [s.ID, s])), [stack]);
	if (!stack) return a("div", {
		class: "empty",
		children: [a("h1", { children: ["There is no stack ", name] }), a("p", {
			class: "soft",
			children: ["It has no services any more. ", a("a", {
				href: href("stacks"),
				children: "All stacks"
			})]
		})]
	});
	return a(Details, {
		stack,
		services
	}, name);
}
function Details({ stack, services }) {
	const name = stack.name;
	const past = usePast(name);
	const { value } = past;
	const rollout = value?.latest;
	return a($, { children: [
		a(Title, {
			kind: stack.kind,
			name,
			note: a("span", {
				class: "d-note",
				children: [
					a("span", { children: [
						count(stack.services.length, "service"),
						" · ",
						stack.running,
						" of ",
						stack.target,
						" tasks running"
					] }),
					stack.deploys?.Current && a("span", { children: ["version ", stack.deploys.Current.Number] }),
					a(PreviewNote, { services: stack.services })
				]
			})
		}),
		rollout && param("tab") !== "deploy" && a(RolloutNotice, { rollout }),
		a(Tabs, {
			name: `About ${name}`,
			tabs: [
				{
					id: "",
					title: "Services",
					count: stack.services.length,
					content: () => a(Services, { rows: services })
				},
				...rollout ? [{
					id: "deploy",
					title: "Deploy",
					content: () => a($, { children: [a(Stale, { error: past.error }), a(RolloutTab, {
						stack: name,
						rollout,
						past: value
					})] })
				}] : [],
				{
					id: "history",
					title: "History",
					content: () => a(History, {
						stack: name,
						past
					})
				},
				...isAdmin() ? [{
					id: "keys",
					title: "Keys",
					content: () => a(Keys, { stack: name })
				}] : []
			]
		})
	] });
}
// src/volumes/fields.tsx
var FLAGS = {
	"--replace": ["Replace", "Put the volume that the target already has aside for a day"],
	"--repin": ["Repin", "Change the constraints that bind the services to their node"],
	"--alone": ["Alone", "Restore only this volume, not the others of its services"]
};
var permits = (flags) => Object.fromEntries(flags.map((flag) => [FLAGS[flag][0], true]));
function Permissions(props) {
	const { chosen, onChange } = props;
	return a($, { children: props.all.filter((flag) => chosen.includes(flag) || props.error.includes(flag)).map((flag) => a("label", {
		class: "d-check",
		children: [a("input", {
			type: "checkbox",
			checked: chosen.includes(flag),
			onChange: (e) => onChange(e.currentTarget.checked ? [...chosen, flag] : chosen.filter((f) => f !== flag))
		}), a("span", { children: [
			FLAGS[flag][1],
			" (",
			flag,
			")"
		] })]
	}, flag)) });
}
function NodeChoice(props) {
	return a("label", {
		class: "field",
		children: [a("span", { children: props.label }), a("select", {
			value: props.value,
			onChange: (e) => props.onChange(e.currentTarget.value),
			children: [a("option", {
				value: "",
				children: props.none
			}), props.nodes.map((n) => a("option", {
				value: n.ID,
				children: n.Name
			}, n.ID))]
		})]
	});
}
// src/volumes/follow.tsx
var POLL = 300;
var PATIENCE = 3e4;
var movePath = (volume) => `/skep/v1/volumes/${encodeURIComponent(volume)}/move`;
function useFollower(closed) {
	const [move, setMove] = s();
	const [abort] = s(() => new AbortController());
	y(() => () => abort.abort(), []);
	const follow = async (volume, id) => {
		try {
			const last = await untilEnded(volume, id, abort.signal, setMove);
			if (last.Step === "cancelled") throw new Error(step$1(last, nodeName));
			return last;
		} finally {
			if (abort.signal.aborted) toast(closed);
			setMove(void 0);
			refresh();
		}
	};
	return {
		move,
		signal: abort.signal,
		follow
	};
}
async function untilEnded(volume, id, signal, show) {
	let answered = performance.now();
	for (;;) {
		const move = await get(movePath(volume), signal).catch((error) => {
			if (error instanceof ApiError && (error.status === 0 || error.status >= 500) && performance.now() - answered < PATIENCE) return void 0;
			throw new Error(`${error.message} The managers continue the work: see the screen Volumes.`);
		});
		if (move) {
			if (move.ID !== id) throw new Error(`Another move or restore of ${volume} has begun.`);
			if (hasEnded(move)) return move;
			answered = performance.now();
			show(move);
		}
		await new Promise((resolve) => setTimeout(resolve, POLL));
	}
}
function Progress({ move }) {
	if (!move) return null;
	const cancel = () => void call("DELETE", movePath(move.Volumes[0] ?? "")).then(refresh, (error) => toast(error.message, { bad: true }));
	return a("p", {
		class: "d-progress",
		role: "status",
		children: [
			step$1(move, nodeName),
			" ",
			mayChange() && move.Step !== "switched" && a("button", {
				type: "button",
				class: "d-link",
				onClick: cancel,
				children: ["Cancel the ", move.IsRestore ? "restore" : "move"]
			})
		]
	});
}
// src/volumes/leaving.ts
function targets(nodes, from) {
	return [...nodes].filter((n) => n.ID !== from && n.State === "ready" && n.Availability === "active").sort((a, b) => a.Name.localeCompare(b.Name));
}
function leaving(node, records, forecast, serviceName) {
	const moves = (forecast.Moves ?? []).filter((m) => m.From === node.ID && m.To !== node.ID);
	const waiting = (forecast.Waits ?? []).map((w) => ({
		...w,
		To: w.From === node.ID ? w.MoveTo ?? "" : "",
		waits: true
	}));
	const rows = [...moves.map((m) => ({
		...m,
		waits: false
	})), ...waiting];
	const found = new Map();
	for (const record of records.filter((r) => r.NodeID === node.ID && r.Services.length > 0)) {
		const own = rows.filter((row) => record.Services.includes(serviceName(row.Service)));
		const planned = own.find((row) => row.To && record.Name.match(/\d+/g)?.includes(String(row.Slot))) ?? own.find((row) => row.To);
		const idle = forecast.Idle?.find((row) => row.Volumes.includes(record.Name));
		const standby = forecast.Standbys?.find((row) => row.Volumes.includes(record.Name));
		const to = standby?.FailsOver ? "" : planned?.To ?? idle?.MoveTo ?? "";
		const waits = own.length > 0 ? own.some((row) => row.waits) : idle && !!idle.NeedsFiles;
		found.set(record.Name, {
			volume: record.Name,
			title: volumeTitle(record),
			services: record.Services,
			idle: own.length === 0,
			to,
			waits,
			standby
		});
	}
	for (const move of moves) for (const volume of move.Volumes ?? []) {
		if (found.has(volume) || volume.includes("{{")) continue;
		found.set(volume, {
			volume,
			title: volume,
			services: [serviceName(move.Service)],
			idle: false,
			to: move.To,
			waits: false,
			standby: void 0
		});
	}
	return [...found.values()].map((one) => node.State === "ready" ? one : {
		...one,
		to: ""
	});
}
function fate({ title, services, idle, waits, standby }, node, nodeName) {
	const users = services.join(", ");
	if (standby?.To && !standby.Reason) {
		const delay = standby.FailsOver ? "" : " It is not up to date, so that can take long.";
		const [has, stops, its] = services.length === 1 ? [
			"has",
			"stops",
			"its"
		] : [
			"have",
			"stop",
			"their"
		];
		return `${users} ${idle ? `${has} no task at present` : stops}, and ${its} standby on ${nodeName(standby.To)} gets the last changes of ${title} and takes over.${delay}`;
	}
	const task = waits === void 0 ? "" : ` The next task of ${users} ${waits ? "waits for them" : "starts elsewhere without them"}.`;
	return `The files of ${title} stay on ${node.Name}.${task}${standby?.Reason ? ` No standby takes over: ${standby.Reason}.` : ""}`;
}
function standbysOn(node, volumes) {
	const titles = volumes.filter((v) => v.Standby?.NodeID === node.ID).map(volumeTitle);
	return titles.length > 0 ? [`${node.Name} has the standby of ${titles.join(", ")}. No failover is possible until another node has a copy.`] : [];
}
function backupsOn(to, name, volumes, nodeName) {
	const users = volumes.find((v) => v.Name === name)?.Services ?? [];
	const titles = volumes.filter((v) => v.Backup?.NodeID === to && (v.Name === name || v.Services.some((user) => users.includes(user)))).map(volumeTitle);
	return titles.length > 0 ? [`${nodeName(to)} has all backups of ${titles.join(", ")}. After the move, they are lost together with the files, and new ones fail.`] : [];
}
function losses(node, volumes, nodeName, now) {
	return volumes.filter((v) => v.NodeID === node.ID).map((v) => {
		const standby = v.Standby ? ` Its standby ${standbyState(v.Standby, nodeName).text}.` : "";
		const users = v.Services.length > 0 ? ` ${v.Services.join(", ")} will ${v.Protected ? "wait for its files" : "run without its files"}.` : "";
		return `The swarm loses the current files of ${volumeTitle(v)}. Last backup: ${backupState(v.Backup, now).text}.${standby}${users}`;
	});
}
// src/volumes/node.tsx
function NodeChange({ node, availability, close }) {
	const { label, note } = TEXTS[availability];
	return a(Confirm, {
		title: `${label} ${node.Name}?`,
		label,
		close,
		run: () => applyAvailability(node, availability),
		command: docker("node", "update", "--availability", availability, node.Name),
		children: [
			a("p", { children: note }),
			a(Preview, { request: {
				Node: node.ID,
				Availability: availability
			} }),
			availability === "pause" && a(DataNotes, { find: (volumes) => standbysOn(node, volumes) })
		]
	});
}
function RemoveNode({ node, close }) {
	const isManager = (node.Role ?? "worker") !== "worker";
	const run = async () => {
		if (isManager) await updateNode(node, { Role: "worker" });
		await call("DELETE", `/nodes/${node.ID}`);
		toast(`${node.Name} is removed.`);
	};
	const commands = [...isManager ? [docker("node", "demote", node.Name)] : [], docker("node", "rm", node.Name)];
	return a(Confirm, {
		title: `Remove ${node.Name} from the swarm?`,
		label: isManager ? "Demote and remove" : "Remove",
		danger: true,
		typed: node.Name,
		close,
		run,
		command: commands.join(" &&\n"),
		children: [
			a("p", { children: "To return, the node must join again." }),
			a(DataNotes, { find: (volumes) => [...losses(node, volumes, nodeName, now()), ...standbysOn(node, volumes)] }),
			a(Preview, { request: {
				Node: node.ID,
				Remove: true
			} })
		]
	});
}
function DataNotes({ find }) {
	const { value, error } = useVolumes();
	if (error) return a("p", {
		class: "waiting",
		children: ["The effect on volumes is unknown: ", error]
	});
	if (!value) return a("p", {
		class: "faint",
		"aria-busy": "true",
		children: "Reading the volumes…"
	});
	return a($, { children: find(value).map((text) => a("p", {
		class: "waiting d-break",
		children: text
	}, text)) });
}
// src/volumes/drain.tsx
var serviceName = (id) => store.Services.get(id)?.Name ?? id;
async function find(node) {
	const [records, forecast] = await again(() => Promise.all([get("/skep/v1/swarm-volumes"), call("POST", "/skep/v1/forecast", {
		Node: node.ID,
		Availability: "drain"
	})]));
	return [forecast, leaving(node, records, forecast, serviceName)];
}
function Drain({ node, close }) {
	const [volumes, setVolumes] = s();
	const [forecast, setForecast] = s();
	const [error, setError] = s("");
	const [moved] = s(() => new Set());
	const { move, follow, signal } = useFollower(`${node.Name} was not drained. The managers finish the move that has begun.`);
	y(() => void find(node).then(([effects, found]) => {
		setForecast(effects);
		setVolumes((chosen) => chosen ?? found);
	}, (cause) => setError(cause.message)), [node.ID, moved.size]);
	const change = (volume, fields) => setVolumes((all) => all?.map((one) => one.volume === volume ? {
		...one,
		...fields
	} : one));
	const open = (volumes ?? []).filter((one) => !moved.has(one.volume));
	const moving = open.filter((one) => one.to);
	const run = async () => {
		for (const { volume, to, flags = [] } of moving) {
			if (moved.has(volume)) continue;
			try {
				const begun = await call("POST", movePath(volume), {
					Node: to,
					From: node.ID,
					...permits(flags)
				});
				for (const name of (await follow(volume, begun.ID)).Volumes) moved.add(name);
			} catch (cause) {
				const { message } = cause;
				change(volume, { refusal: message });
				throw new Error(`${node.Name} was not drained: ${message}`);
			}
			signal.throwIfAborted();
		}
		await applyAvailability(node, "drain");
	};
	const commands = [...moving.map((one) => skep("volume", "move", ...one.flags ?? [], one.volume, nodeName(one.to))), (moving.length > 0 ? skep : docker)("node", "update", "--availability", "drain", node.Name)];
	return a(Confirm, {
		title: `Drain ${node.Name}?`,
		label: moving.length > 0 ? "Move and drain" : "Drain",
		close,
		run,
		disabled: !volumes && !error,
		command: commands.join(" &&\n"),
		children: [
			a("p", { children: TEXTS.drain.note }),
			error && a("p", {
				class: "error",
				role: "alert",
				children: [
					"The volumes of ",
					node.Name,
					" are unknown, so services may start elsewhere without their files: ",
					error
				]
			}),
			open.length > 0 && a("fieldset", {
				class: "d-fields",
				disabled: !!move,
				children: [open.map((one) => a(Offer, {
					node,
					one,
					onChange: (fields) => change(one.volume, fields)
				}, one.volume)), moving.length > 1 && a("p", {
					class: "soft",
					children: "Volumes of the same task move together, to the node of the first one."
				})]
			}),
			a(DataNotes, { find: (all) => [...new Set(moving.flatMap((one) => backupsOn(one.to, one.volume, all, nodeName))), ...standbysOn(node, all)] }),
			a(Progress, { move }),
			moving.length > 0 && a("p", {
				class: "soft",
				children: "The forecast for a drain without these moves:"
			}),
			forecast && a(Effects, { forecast })
		]
	});
}
function Offer({ node, one, onChange }) {
	const note = a("p", {
		class: one.standby?.FailsOver ? void 0 : "waiting",
		children: fate(one, node, nodeName)
	});
	if (one.standby?.FailsOver || node.State !== "ready") return note;
	const label = `Move ${one.title} of ${one.services.join(", ")}${one.idle ? " (no task at present)" : ""} first, to`;
	const choose = (to) => onChange({
		to,
		flags: [],
		refusal: ""
	});
	return a("div", { children: [
		a(NodeChoice, {
			label,
			none: `Leave it on ${node.Name}`,
			nodes: targets(store.Nodes.values(), node.ID),
			value: one.to,
			onChange: choose
		}),
		a(Permissions, {
			all: ["--replace", "--repin"],
			error: one.refusal ?? "",
			chosen: one.flags ?? [],
			onChange: (flags) => onChange({ flags })
		}),
		!one.to && note
	] });
}
// src/volumes/backup.tsx
var backupsPath = (volume, work) => `/skep/v1/swarm-backups/${encodeURIComponent(volume)}/${work}`;
function complete(name, work) {
	const isAnswer = (error) => error instanceof ApiError && error.status !== 0;
	return again(() => call("POST", backupsPath(name, work), {}), null, isAnswer).finally(refresh);
}
function backUp({ Name, Backup: schedule }) {
	if (!schedule) return;
	confirmAction({
		title: `Back up ${Name} now?`,
		label: "Back up",
		outlasts: true,
		command: skep("volume", "backup", schedule.Name),
		children: a($, { children: [a("p", {
			class: "d-break",
			children: [
				"The backup goes to ",
				schedule.To,
				". ",
				schedule.IsDump ? "It contains the output of the service's dump command." : "The containers are frozen for the last changes, usually for less than a second."
			]
		}), a("p", { children: "It is kept for at least a week, and replaces no recent backup." })] }),
		run: async () => {
			const { Backups, Hostname } = await complete(schedule.Name, "make");
			toast(Backups.map((b) => `${b.Volume} on ${Hostname} is backed up: ${bytes(b.Size)}, of which ${bytes(b.Sent ?? 0)} were sent.`).join(" "));
		}
	});
}
function checkBackups({ Name, Backup: schedule }) {
	if (!schedule) return;
	confirmAction({
		title: `Check the backups of ${Name}?`,
		label: "Check",
		outlasts: true,
		command: skep("volume", "backups", "--check", schedule.Name),
		children: a("p", {
			class: "d-break",
			children: [
				"A node reads all backups from ",
				schedule.To,
				". That can take hours, and some providers charge for it. The check ends if you close this browser tab."
			]
		}),
		run: async () => {
			const { Backups } = await complete(schedule.Name, "check");
			if (Backups.length === 0) throw new Error(`No backups were found in ${schedule.To}.`);
			const damaged = Backups.filter((b) => b.Damaged || b.Damage);
			const newest = damaged.at(-1);
			if (newest) throw new Error(`${damaged.length} of ${count(Backups.length, "backup")} damaged. The backup of ${moment$1(seconds(newest.Time))}: ${newest.Damage}`);
			toast(`No damage in ${count(Backups.length, "backup")} of ${Name}.`);
		}
	});
}
// src/volumes/move.tsx
function moveVolume(volume, node = "") {
	openDialog(`Move ${volumeTitle(volume)}`, (close) => a(MoveDialog, {
		volume,
		node,
		close
	}));
}
function MoveDialog({ volume, node, close }) {
	const [to, setTo] = s(node);
	const [flags, setFlags] = s([]);
	const [refusal, setRefusal] = s("");
	const { move, follow } = useFollower(`The managers continue the move of ${volume.Name}.`);
	const run = async () => {
		const begun = await call("POST", movePath(volume.Name), {
			Node: to,
			...permits(flags)
		}).catch((error) => {
			setRefusal(error.message);
			throw error;
		});
		toast(step$1(await follow(volume.Name, begun.ID), nodeName));
	};
	const choose = (id) => {
		setTo(id);
		setFlags([]);
		setRefusal("");
	};
	const from = nodeName(volume.NodeID);
	return a(Confirm, {
		title: `Move ${volumeTitle(volume)}?`,
		label: "Move",
		close,
		run,
		disabled: !to,
		command: skep("volume", "move", ...flags, volume.Name, to ? nodeName(to) : "NODE"),
		children: [
			a("p", { children: [
				"The tasks of ",
				volume.Services.join(", "),
				" keep running during the copy, stop for the last changes, and start on the other node. Their other volumes move, too. ",
				from,
				" keeps its files for a day."
			] }),
			a("fieldset", {
				class: "d-fields",
				disabled: !!move,
				children: [a(NodeChoice, {
					label: `From ${from} to`,
					none: "Choose a node…",
					nodes: targets(store.Nodes.values(), volume.NodeID),
					value: to,
					onChange: choose
				}), a(Permissions, {
					all: ["--replace", "--repin"],
					error: refusal,
					chosen: flags,
					onChange: setFlags
				})]
			}),
			to && a(DataNotes, { find: (all) => backupsOn(to, volume.Name, all, nodeName) }),
			a(Progress, { move })
		]
	});
}
// src/volumes/restore.tsx
var describe = (backup) => `${moment$1(seconds(backup.Time))} (${duration(now() - seconds(backup.Time))} ago, ${bytes(backup.Size)}${backup.Damage ? ", damaged" : ""})`;
var keyOf = (backup) => `${backup.Time} ${backup.Origin}`;
var exactly = (backup) => backup && {
	Until: Math.floor(seconds(backup.Time)),
	Origin: backup.Origin
};
function useAnswer(target, body) {
	const key = body && JSON.stringify(body);
	const [state, setState] = s({});
	y(() => {
		if (!key) return;
		const abort = new AbortController();
		again(() => call("POST", target, body, abort.signal), abort.signal).then((answer) => setState({
			answer,
			key
		}), (error) => abort.signal.aborted || setState({
			error: error.message,
			key
		}));
		return () => abort.abort();
	}, [target, key]);
	return state.key === key ? state : {};
}
function restoreVolume(volume) {
	openDialog(`Restore ${volumeTitle(volume)}`, (close) => a(Restore, {
		volume,
		close
	}));
}
function Restore({ volume, close }) {
	const { Name, NodeID } = volume;
	const [node, setNode] = s("");
	const [picked, setPicked] = s("");
	const [flags, setFlags] = s([]);
	const { move, follow } = useFollower(`The managers continue the restore of ${Name}.`);
	const listed = useAnswer(backupsPath(Name, "list"), { Node: node });
	const backups = (listed.answer?.Backups ?? []).filter((b) => !b.Damaged).toReversed();
	const backup = backups.find((b) => keyOf(b) === picked);
	const body = backups.length > 0 ? {
		Node: node,
		...exactly(backup),
		...permits(flags)
	} : void 0;
	const { answer: chosen, error = listed.error ?? "" } = useAnswer(backupsPath(Name, "choose"), body);
	const run = async () => {
		if (chosen?.Services.length === 0) {
			await call("POST", backupsPath(Name, "to-volume"), {
				Node: chosen.NodeID,
				...exactly(chosen.Backups[0])
			}).finally(refresh);
			return toast(`${Name}: restored on ${chosen.Hostname}.`);
		}
		const begun = await call("POST", backupsPath(Name, "restore"), {
			...body,
			Node: chosen?.NodeID,
			Backups: chosen?.Backups
		});
		toast(step$1(await follow(Name, begun.ID), nodeName));
	};
	const options = [
		...backup ? [
			"--at",
			`${backup.Time.slice(0, 19)}Z`,
			"--origin",
			backup.Origin
		] : [],
		...node ? ["--node", nodeName(node)] : [],
		...flags
	];
	return a(Confirm, {
		title: `Restore ${volumeTitle(volume)}?`,
		label: "Restore",
		danger: true,
		outlasts: volume.Services.length === 0,
		typed: shortName(volume),
		close,
		run,
		disabled: !chosen,
		command: skep("volume", "restore", ...options, Name),
		children: [
			a("fieldset", {
				class: "d-fields",
				disabled: !!move,
				children: [
					a("label", {
						class: "field",
						children: [a("span", { children: "Backup" }), a("select", {
							value: backup ? picked : "",
							onChange: (e) => setPicked(e.currentTarget.value),
							children: [a("option", {
								value: "",
								children: "The last one"
							}), backups.map((b) => a("option", {
								value: keyOf(b),
								children: describe(b)
							}, keyOf(b)))]
						})]
					}),
					a(NodeChoice, {
						label: "Node",
						none: "Chosen by the managers",
						nodes: targets(store.Nodes.values(), NodeID),
						value: node,
						onChange: setNode
					}),
					a(Permissions, {
						all: ["--alone", "--repin"],
						error,
						chosen: flags,
						onChange: setFlags
					})
				]
			}),
			error ? a("p", {
				class: "error",
				role: "alert",
				children: error
			}) : chosen ? a(Question, {
				volume,
				chosen,
				listed: backups
			}) : listed.answer && !body ? a("p", {
				class: "error",
				role: "alert",
				children: [Name, " has no readable backup."]
			}) : a("p", {
				class: "d-forecast faint",
				"aria-busy": "true",
				children: "Reading the backups…"
			}),
			volume.Backup?.Problem && a("p", {
				class: "waiting d-break",
				children: volume.Backup.Problem.Text
			}),
			a(Progress, { move })
		]
	});
}
function Question({ volume, chosen, listed }) {
	const damage = listed.find((one) => chosen.Backups.some((b) => b.Volume === one.Volume && keyOf(b) === keyOf(one)))?.Damage;
	const stopped = chosen.Services.filter((s) => s.HasTask).map((s) => s.Name).join(", ");
	return a("div", {
		class: "d-forecast",
		role: "status",
		children: [
			chosen.Backups.map((b) => a("p", { children: [
				a("b", { children: b.Volume === volume.Name ? volumeTitle(volume) : b.Volume }),
				" on ",
				chosen.Hostname,
				" gets the files of ",
				describe(b),
				"."
			] }, b.Volume)),
			damage && a("p", {
				class: "failed",
				children: [
					"This backup is damaged: ",
					damage,
					"."
				]
			}),
			a("p", { children: [stopped && `This restarts ${stopped} on ${chosen.Hostname}. `, "Replaced files are kept for at least a day."] })
		]
	});
}
// src/volumes/screen.tsx
var holder = (v) => v.NodeID ? nodeName(v.NodeID) : "";
var canMove = (v) => v.Services.length > 0 && !v.move;
var canRestore = (v) => !!v.Backup && (v.Backup.IsScheduled || v.Services.length === 0) && !v.Backup.IsDump && !v.move;
var canBackUp = (v) => !!v.Backup?.IsScheduled && !v.move;
var stateWord = (v) => v.text || "backed up";
var Words = ({ state }) => a("span", {
	class: state.kind === "running" ? void 0 : state.kind,
	title: state.text,
	children: state.text
});
var Saved = ({ volume: v }) => v.Backup || v.Services.length > 0 ? a($, { children: [v.Backup?.IsDump && "dump: ", a(Words, { state: v.IsPreview ? PREVIEW : backupState(v.Backup, now()) })] }) : null;
var Standby = ({ volume: v }) => v.Standby ? a(Words, { state: standbyState(v.Standby, nodeName) }) : a("span", {
	class: "faint",
	children: "none"
});
var Users = ({ volume: v }) => v.Services.length > 0 ? a($, { children: v.Services.map((name, i) => a("span", { children: [i > 0 && ", ", a("a", {
	href: href("services", name),
	children: name
})] }, name)) }) : a("span", {
	class: "faint",
	children: "no service"
});
var Holder = ({ volume: v }) => v.move ? a(Words, { state: {
	kind: "starting",
	text: step$1(v.move, nodeName)
} }) : v.kind === "lost" || v.Problems[0]?.Reason === "files-missing" ? a(Words, { state: v }) : a($, { children: holder(v) });
var COLUMNS = [
	{
		id: "state",
		title: "",
		width: "16px",
		cell: (v) => a(Mark, {
			kind: v.kind,
			label: stateWord(v)
		}),
		sort: (v) => SEVERITY.indexOf(v.kind)
	},
	{
		id: "name",
		title: "Name",
		width: "minmax(9rem, 3fr)",
		cell: (v) => a("b", {
			title: v.Directory,
			children: volumeTitle(v)
		}),
		sort: volumeTitle
	},
	{
		id: "node",
		title: "Node",
		width: "minmax(7rem, 1.5fr)",
		cell: (v) => a(Holder, { volume: v }),
		sort: holder
	},
	{
		id: "services",
		title: "Used by",
		width: "minmax(8rem, 1.5fr)",
		drop: 1,
		cell: (v) => a(Users, { volume: v }),
		sort: (v) => v.Services.join()
	},
	{
		id: "backup",
		title: "Last verified backup",
		width: "minmax(10rem, 3fr)",
		cell: (v) => a(Saved, { volume: v }),
		sort: (v) => seconds(v.Backup?.Time ?? void 0)
	},
	{
		id: "standby",
		title: "Standby",
		width: "minmax(10rem, 3fr)",
		drop: 2,
		cell: (v) => a(Standby, { volume: v })
	}
];
var ACTIONS = [
	{
		key: "b",
		label: "back up",
		run: backUp,
		when: canBackUp
	},
	{
		key: "r",
		label: "restore",
		run: restoreVolume,
		when: canRestore
	},
	{
		key: "m",
		label: "move",
		run: moveVolume,
		when: canMove
	}
];
function Volumes() {
	const { value, error } = useVolumes();
	const rows = A(() => new Map(value?.map((v) => [v.Name, v])), [value]);
	if (!value) return a(Pending, { error });
	return a($, { children: [
		a(Stale, { error }),
		a(ProtectionNotice, {}),
		a(List, {
			name: "volumes",
			rows,
			version: 0,
			columns: COLUMNS,
			sort: "name",
			urgent: (v) => bad(v.kind),
			actions: mayChange() ? ACTIONS : [],
			href: (v) => href("volumes", v.Name),
			label: volumeTitle,
			hint: "Filter: name, node:m1, state:bad",
			fields: (v) => ({
				name: [v.Name, v.Directory ?? ""],
				node: holder(v),
				service: v.Services,
				state: bad(v.kind) ? "bad" : "ok"
			}),
			small: (v) => a($, { children: [a("span", {
				class: "line1",
				children: [
					a(Mark, {
						kind: v.kind,
						label: stateWord(v)
					}),
					a("b", { children: volumeTitle(v) }),
					holder(v)
				]
			}), a("span", {
				class: "line2",
				children: v.text ? a(Words, { state: v }) : a($, { children: ["backup ", a(Saved, { volume: v })] })
			})] }),
			empty: a($, { children: [
				a("h2", { children: "No volumes yet" }),
				a("p", { children: "The managers record a volume when a task mounts it:" }),
				a(Copy, { text: "skep service create --name db --mount src=data,dst=/data IMAGE" })
			] })
		})
	] });
}
function VolumeScreen({ name }) {
	useStore("Managers");
	const { value, error } = useVolumes();
	if (!value) return a(Pending, { error });
	const volume = value.find((v) => v.Name === name);
	if (!volume) return a("div", {
		class: "empty",
		children: [a("h1", { children: ["There is no volume ", name] }), a("p", { children: a("a", {
			href: href("volumes"),
			children: "All volumes"
		}) })]
	});
	const backup = volume.Backup;
	const home = volume.Copies?.find((copy) => copy.IsDirectory)?.NodeID;
	return a($, { children: [
		a(Stale, { error }),
		a(Title, {
			kind: volume.kind,
			state: stateWord(volume),
			name: volumeTitle(volume),
			note: volume.text,
			children: isAdmin() && a("fieldset", {
				class: "buttons d-below",
				disabled: !mayChange(),
				"aria-label": "Actions",
				children: [
					a("button", {
						type: "button",
						disabled: !canBackUp(volume),
						onClick: () => backUp(volume),
						children: "Back up…"
					}),
					a("button", {
						type: "button",
						disabled: !backup?.IsScheduled,
						onClick: () => checkBackups(volume),
						children: "Check…"
					}),
					a("button", {
						type: "button",
						disabled: !canRestore(volume),
						onClick: () => restoreVolume(volume),
						children: "Restore…"
					}),
					a("button", {
						type: "button",
						disabled: !canMove(volume),
						onClick: () => moveVolume(volume),
						children: "Move…"
					}),
					home && a("button", {
						type: "button",
						disabled: !canMove(volume) || store.Nodes.get(home)?.State !== "ready" || store.Nodes.get(home)?.Availability !== "active",
						onClick: () => moveVolume(volume, home),
						children: "Move back…"
					})
				]
			})
		}),
		a("div", {
			class: "d-page",
			children: [
				a(Progress, { move: volume.move }),
				a(Facts$1, { facts: [
					["Directory", volume.Directory],
					["Volume", volume.Directory && name],
					["Node", holder(volume)],
					["Used by", a(Users, { volume })],
					["Last verified backup", (backup || volume.Services.length > 0) && a($, { children: [a(Saved, { volume }), backup?.Time && backup.IsRunning && "; one is being made"] })],
					["Last full check", backup?.Time && backup.IsScheduled && a(Words, { state: checkState(backup, now()) })],
					["Target", backup?.To],
					["Size of the backup", backup?.Time && bytes(backup.Size)],
					["Next backup", backup?.Next && `in ${duration(seconds(backup.Next) - now())}`],
					["Standby", a(Standby, { volume })],
					["Other copies", volume.Copies?.map((copy) => nodeName(copy.NodeID)).join(", ")]
				] }),
				home && a("p", {
					class: "waiting",
					children: [
						"The current files are on ",
						holder(volume),
						", in the data root of Skep. The directory ",
						volume.Directory,
						" on ",
						nodeName(home),
						" gets them when the volume moves back."
					]
				}),
				volume.Problems.map((p) => a("p", {
					class: problemState(p).kind === "waiting" ? "waiting" : "error",
					children: [p.Text, p.Remedy && a($, { children: [". Next step: ", a("code", { children: p.Remedy })] })]
				}, p.Reason)),
				backup && !backup.IsScheduled && a("p", {
					class: "soft",
					children: [
						"Its backups have ended. To restore the last one, run ",
						a("code", { children: ["skep volume restore ", name] }),
						"."
					]
				}),
				backup?.IsDump && a("p", {
					class: "soft",
					children: "The backups contain the output of a command instead of the files, so the page cannot restore them."
				}),
				!backup?.IsScheduled && !volume.IsPreview && volume.Services.length > 0 && a("p", {
					class: "soft",
					children: [
						"If the swarm is protected, ",
						a("code", { children: ["skep why ", volume.Services[0]] }),
						" names the cause of missing backups."
					]
				})
			]
		})
	] });
}
// src/details.tsx
var details_exports = __exportAll({
	Cluster: () => Cluster,
	Configs: () => Configs,
	Drain: () => Drain,
	Events: () => Events,
	Failures: () => Failures,
	HostScreen: () => HostScreen,
	Hosts: () => Hosts,
	Keys: () => Keys,
	LogsScreen: () => LogsScreen,
	Networks: () => Networks,
	NodeChange: () => NodeChange,
	NodeScreen: () => NodeScreen,
	Nodes: () => Nodes,
	RemoveNode: () => RemoveNode,
	Secrets: () => Secrets,
	ServiceScreen: () => ServiceScreen,
	Services: () => Services,
	StackScreen: () => StackScreen,
	StacksScreen: () => StacksScreen,
	ThisHost: () => ThisHost,
	VolumeScreen: () => VolumeScreen,
	Volumes: () => Volumes
});
export { Cluster, Configs, Drain, Events, Failures, HostScreen, Hosts, Keys, LogsScreen, Networks, NodeChange, NodeScreen, Nodes, RemoveNode, Secrets, ServiceScreen, Services, StackScreen, StacksScreen, ThisHost, VolumeScreen, Volumes, FORMATS as n, details_exports as t };
