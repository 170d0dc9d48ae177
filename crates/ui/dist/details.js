import { $ as Ago, A as TEXTS, At as plainError, B as Mark, Bt as s, C as withLabel, Ct as kindOf, D as List, Dt as wanted, E as nodeWord, Et as trouble, F as docker, Ft as setParams, G as useStore, H as onlyNode, Ht as $, I as quote, It as useKeys, J as confirmAction, K as useThrottled, L as skep, Lt as A, M as removeNode, Mt as go, N as setAvailability, Nt as href, O as useNarrow, Ot as now, P as Preview, Pt as param, Q as copyText, R as UPDATES, Rt as _, S as text, St as isOfEarlierRun, T as nodeKind, Tt as taskName, U as serviceProblem, V as __vitePreload, Vt as y, W as nextFrame, X as toast, Y as openDialog, Z as Copy, _ as facts, _t as store, a as Replicas, at as moment$1, b as restarted, bt as bad, c as canScale, ct as short, d as rollBack, dt as get, et as useNow, f as scaleService, ft as lineSocket, g as changes, gt as pageKey, h as inspect, ht as mayChange, i as News, it as duration, j as applyAvailability, jt as shortError, k as Meter, kt as again, l as removeService, lt as ApiError, m as change, mt as isAdmin, n as Title, nt as bytes, o as Services, ot as percent, p as updateImage, pt as stream, q as Confirm, r as Tabs, rt as count, s as openTerminal, st as seconds, t as Facts$1, tt as a, u as restartService, ut as call, v as at, vt as SEVERITY, w as Changes, wt as slotOf, x as shortImage, xt as ended, y as image, yt as WORDS$3, z as compare, zt as d } from "./app.js";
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
// src/core/polled.ts
var MIN_PAUSE = 2e3;
var MAX_PAUSE = 3e4;
var PER_SERVICE = 30;
var PER_TASK = 3;
var sources = new Map();
function load(path, source) {
	clearTimeout(source.timer);
	source.abort?.abort();
	const { signal } = source.abort = new AbortController();
	const wait = () => {
		const bySize = source.reader.isSmall ? 0 : Math.max(store.Services.size * PER_SERVICE, store.Tasks.size * PER_TASK);
		const pause = Math.min(MAX_PAUSE, Math.max(source.reader.pause, bySize));
		source.timer = window.setTimeout(() => document.hidden ? wait() : load(path, source), pause);
	};
	const show = (state) => {
		if (signal.aborted) return;
		source.state = state;
		for (const draw of source.observers) draw();
		wait();
	};
	if (!pageKey()) return wait();
	source.reader.read(path, signal).then((value) => show({ value }), (cause) => show({
		value: source.state.value,
		error: String(cause.message ?? cause)
	}));
}
function refresh() {
	for (const [path, source] of sources) load(path, source);
}
function usePolled(path, reader = {
	read: get,
	pause: MIN_PAUSE
}) {
	const [, draw] = s(0);
	y(() => {
		if (!path) return;
		const known = sources.get(path);
		const source = known ?? {
			reader,
			state: {},
			observers: new Set(),
			timer: 0
		};
		const observer = () => draw((n) => n + 1);
		source.observers.add(observer);
		sources.set(path, source);
		if (known) observer();
		else load(path, source);
		return () => {
			source.observers.delete(observer);
			setTimeout(() => {
				if (source.observers.size > 0 || sources.get(path) !== source) return;
				clearTimeout(source.timer);
				source.abort?.abort();
				sources.delete(path);
			}, MIN_PAUSE);
		};
	}, [path]);
	return sources.get(path ?? "")?.state ?? {};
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
// src/service/full.ts
var PAUSE = "skep.schedule.pause";
var MAINTENANCE = "skep.host.pause";
var FILE_LABELS = {
	Secrets: [
		"skep.backup.secret",
		"skep.host.certificate",
		"skep.host.auth"
	],
	Configs: [MAINTENANCE]
};
var TARGETS = {
	cpu: "CPU",
	memory: "memory",
	connections: "connections",
	accepts: "new connections per second",
	each: "value"
};
var nameOf$1 = (service) => text(service.Spec["Name"]);
function label(service, name) {
	return text(at(service?.Spec, "Labels", name)).trim();
}
function labelUsers(services, table) {
	const found = new Map();
	for (const service of services) for (const key of FILE_LABELS[table]) {
		const name = label(service, key);
		if (name) found.set(name, [...found.get(name) ?? [], {
			id: service.ID,
			label: key
		}]);
	}
	return found;
}
function hostsOf(service) {
	return label(service, "skep.host").split(/[,\s]+/).filter(Boolean);
}
function isPaused(service) {
	return /^(true|yes|on|1)$/i.test(label(service, PAUSE));
}
function nextRun(service, now) {
	const next = service.Schedule?.NextRun;
	const after = label(service, "skep.schedule.after");
	if (next) return `next run in ${duration(seconds(next) - now)}`;
	if (isPaused(service)) return "the schedule is paused";
	return after ? `runs when all of these jobs have succeeded again: ${after}` : "no next run";
}
function scaleRange(service) {
	const max = label(service, "skep.scale.max");
	return max && `${label(service, "skep.scale.min") || 1} to ${max} tasks`;
}
function scaleTargets(service) {
	return Object.entries(TARGETS).map(([key, word]) => [word, label(service, `skep.scale.${key}`)]).filter(([, value]) => value).map(([word, value]) => `${word} ${value}${value?.endsWith("%") ? " of its reservation or limit" : ""}`).join(", ");
}
var isWatching = (service) => label(service, "skep.scale.mode") === "watch";
function ending(service, now) {
	const end = seconds(label(service, "skep.expires"));
	if (!end) return "";
	return end > now ? `ends in ${duration(end - now)}` : "ends within minutes";
}
function traits(service, now) {
	const range = scaleRange(service);
	return [
		label(service, "skep.host.pause") && "in maintenance",
		service.Scale?.Asleep ? "sleeps" : "",
		range && `${isWatching(service) ? "would scale" : "scales"} from ${range}`,
		service.Schedule ? nextRun(service, now) : "",
		ending(service, now)
	].filter(Boolean);
}
// src/hosts/link.tsx
function HostLink({ address, plain }) {
	if (!/^[a-z0-9.-]+(\/[\w./~%-]*)?$/i.test(address)) return a($, { children: address });
	return a("a", {
		href: `${plain ? "http" : "https"}://${address}`,
		target: "_blank",
		rel: "noreferrer",
		children: address
	});
}
// src/volumes/model.ts
function backupState(backup, now) {
	if (!backup) return {
		kind: "waiting",
		text: "none"
	};
	const age = backup.Last && `${duration(now - seconds(backup.Last.Time))} ago`;
	if (backup.Failure) return {
		kind: "failed",
		text: `failed, ${age ? `the last good one was ${age}` : "there is none yet"}`
	};
	if (backup.IsOverdue) return {
		kind: "failed",
		text: `overdue, ${age ? `the last one was ${age}` : "there is none yet"}`
	};
	if (!age) return {
		kind: "waiting",
		text: backup.StartedAt ? "the first one is running" : "none yet"
	};
	if (backup.Warning) return {
		kind: "waiting",
		text: `${age}, with a warning`
	};
	return {
		kind: "running",
		text: backup.IsUnchanged ? `${age}, unchanged since` : age
	};
}
function checkState({ Check }, now) {
	if (!Check) return {
		kind: "off",
		text: "none"
	};
	const [age, all] = [duration(now - seconds(Check.Time)), count(Check.Backups, "backup")];
	return Check.Damaged > 0 ? {
		kind: "failed",
		text: `${age} ago: ${Check.Damaged} of ${all} damaged`
	} : {
		kind: "running",
		text: `${age} ago: no damage in ${all}`
	};
}
function standbyState(standby, node, now) {
	const on = `on ${node(standby.Node)}`;
	if (standby.State === "current") return standby.Error ? {
		kind: "failed",
		text: `${on} is not being updated`
	} : {
		kind: "running",
		text: `${on} is up to date`
	};
	if (standby.State === "outdated") return {
		kind: standby.Error ? "failed" : "waiting",
		text: `${on} has been out of date for ${duration(now - seconds(standby.Since))}`
	};
	return standby.Error ? {
		kind: "failed",
		text: `${on} does not take over`
	} : {
		kind: "starting",
		text: `${on} is taking over`
	};
}
function recordsOf(services) {
	const found = new Map();
	for (const service of services) {
		const named = (at(service.Spec, "TaskTemplate", "ContainerSpec", "Mounts") ?? []).filter((m) => at(m, "Type") === "volume" && at(m, "Source")).map((m) => text(at(m, "Source")));
		const saved = label(service, "skep.backup.dump") ? [] : Object.keys(service.Backup?.Volumes ?? {});
		for (const Name of new Set([...named.filter((name) => saved.length === 0 || !name.includes("{{")), ...saved])) found.set(Name, {
			Name,
			NodeID: "",
			Services: [...found.get(Name)?.Services ?? [], nameOf$1(service)]
		});
	}
	return [...found.values()];
}
function volumesOf(records, services, nodes, now) {
	const byName = new Map(services.map((s) => [nameOf$1(s), s]));
	return records.map((record) => {
		const users = record.Services.flatMap((name) => byName.get(name) ?? []);
		const files = users.find((s) => s.Backup?.Volumes[record.Name] && !label(s, "skep.backup.dump"));
		const dump = files ? void 0 : users.find((s) => s.Backup && label(s, "skep.backup.dump"));
		const dumps = Object.values(dump?.Backup?.Volumes ?? {});
		const owner = files ?? dump ?? users.find((s) => s.Backup);
		const parts = {
			backup: files?.Backup?.Volumes[record.Name] ?? dumps.find((one) => backupState(one, now).kind !== "running") ?? dumps[0] ?? (owner && {}),
			nextBackup: owner?.Backup?.NextRun,
			schedule: owner && {
				name: dump ? `${nameOf$1(dump)}.dump` : record.Name,
				to: label(owner, "skep.backup.to"),
				keep: label(owner, "skep.backup.keep")
			},
			isDump: !!dump,
			standby: users.flatMap((s) => s.Standbys ?? []).find((s) => s.Volumes.includes(record.Name)),
			move: users.map((s) => s.VolumeMove).find((m) => m?.Volumes.includes(record.Name) && !hasEnded(m))
		};
		return {
			...record,
			...parts,
			...condition(record, parts.backup, parts.standby, nodes, now)
		};
	});
}
function condition(record, backup, standby, nodes, now) {
	if (record.Services.length === 0) return {
		kind: "off",
		text: "no service uses it"
	};
	const holder = nodes.get(record.NodeID);
	if (record.NodeID && holder?.State !== "ready") return {
		kind: "lost",
		text: holder ? `its node ${holder.Name} is ${holder.State}` : "its node was removed"
	};
	const saved = backupState(backup, now);
	const copy = standby && standbyState(standby, (id) => nodes.get(id)?.Name ?? "a removed node", now);
	const states = [{
		kind: saved.kind,
		text: backup ? `backup: ${saved.text}` : "no backup"
	}, ...copy ? [{
		kind: copy.kind,
		text: `the standby ${copy.text}`
	}] : []];
	return states.find((s) => s.kind === "failed") ?? states.find((s) => s.kind !== "running") ?? {
		kind: "running",
		text: ""
	};
}
var hasEnded = (move) => move.Step === "done" || move.Step === "cancelled";
function step(move, node) {
	const [from, to, volumes] = [
		node(move.From),
		node(move.To),
		move.Volumes.join(", ")
	];
	const service = move.Service ?? "The service";
	if (move.Step === "cancelled") return move.IsRestore ? `Nothing was restored: ${move.Error}` : `${volumes} did not move: ${move.Error}. The files stay on ${from}.`;
	if (move.Step === "done") return move.IsRestore ? `${volumes}: restored on ${to}. Replaced files are kept for a day.` : `${volumes}: moved to ${to}. ${from} keeps its files for a day.`;
	return ({
		copying: `Copying ${move.Size ? `${bytes(move.Size)}${typeof move.Sent === "number" ? ` (${Math.min(100, Math.floor(move.Sent * 100 / move.Size))} %)` : ""}` : volumes} to ${to}.`,
		preparing: move.IsRestore ? "Replacing the files." : "Copying the latest changes.",
		stopping: `${service} is being stopped.`,
		"last-pass": move.IsRestore ? "Replacing the files." : `Copying the last changes. ${service} is stopped.`,
		switched: `${service} starts on ${to}.`
	}[move.Step] ?? move.Step) + (move.Error ? ` Trying again after an error: ${move.Error}` : "");
}
// src/service/traits.tsx
var MAX_HOSTS = 3;
var indexes = new WeakMap();
var useServices = () => usePolled("/services");
var useService = (id) => usePolled(`/services/${id}`, {
	read: get,
	pause: 2e3,
	isSmall: true
}).value;
var nodeName = (id) => store.Nodes.get(id)?.Name ?? "a removed node";
function ListedTraits({ id, fallback }) {
	const all = useServices().value;
	if (all && !indexes.has(all)) indexes.set(all, new Map(all.map((s) => [s.ID, s])));
	return a(Traits, {
		service: all && indexes.get(all)?.get(id),
		fallback
	});
}
function Traits({ service, fallback }) {
	if (!service) return a($, { children: fallback });
	const hosts = hostsOf(service);
	const worst = [Object.values(service.Backup?.Volumes ?? {}).map((backup) => ({
		...backupState(backup, now()),
		of: "backup:"
	})), (service.Standbys ?? []).map((standby) => ({
		...standbyState(standby, nodeName, now()),
		of: "standby"
	}))].flatMap((all) => all.find((state) => state.kind !== "running") ?? all[0] ?? []);
	const parts = [
		...hosts.slice(0, MAX_HOSTS).map((host) => a(HostLink, { address: host })),
		...hosts.length > MAX_HOSTS ? [a("a", {
			href: href("hosts"),
			children: [hosts.length - MAX_HOSTS, " more"]
		})] : [],
		...traits(service, now()),
		...worst.map((state) => a("span", {
			class: state.kind === "running" ? void 0 : state.kind,
			children: [
				state.of,
				" ",
				state.text
			]
		}))
	];
	if (parts.length === 0) return a($, { children: fallback });
	return a("span", {
		class: "soft",
		children: parts.map((part, i) => a("span", { children: [i > 0 && " · ", part] }, i))
	});
}
function PreviewNote({ services }) {
	const ids = new Set(services.map((s) => s.ID));
	const own = (useServices().value ?? []).filter((s) => ids.has(s.ID));
	const end = own.map((s) => ending(s, now())).find(Boolean);
	const [host] = own.flatMap(hostsOf);
	return end ? a("span", {
		class: "soft",
		children: [
			"preview",
			host && a($, { children: [" at ", a(HostLink, { address: host })] }),
			", ",
			end
		]
	}) : null;
}
function ScaleNote({ id }) {
	const service = useService(id);
	if (!service || !scaleRange(service) || isWatching(service)) return null;
	return a("p", {
		class: "waiting",
		role: "note",
		children: [
			"Autoscaling keeps this service at ",
			scaleRange(service),
			", so the load determines the number. To change the range, set the labels skep.scale.min and skep.scale.max."
		]
	});
}
// src/hosts/model.ts
var addressOf = (host) => host.Host + (host.Path && host.Path !== "/" ? host.Path : "");
function certificate(host, entry, now) {
	if (host.ExpiresAt) {
		const left = seconds(host.ExpiresAt) - now;
		const renewal = seconds(host.RenewsAt) - now;
		if (left <= 0) return {
			kind: "failed",
			text: "expired",
			valid: false
		};
		const kind = host.Error ? "waiting" : "running";
		if (host.OwnCertificate) return {
			kind,
			text: `own, expires in ${duration(left)}`,
			valid: true
		};
		return {
			kind,
			text: renewal > 0 ? `valid, renews in ${duration(renewal)}` : `valid for ${duration(left)}, is being renewed`,
			valid: true
		};
	}
	if (host.OwnCertificate) return {
		kind: "failed",
		text: "own, cannot be read",
		valid: false
	};
	if (!entry.CA) return {
		kind: "waiting",
		text: "waits for a certificate authority",
		valid: false
	};
	return host.Error || entry.Error ? {
		kind: "failed",
		text: "waits after an error",
		valid: false
	} : {
		kind: "starting",
		text: "requested",
		valid: false
	};
}
function entryProblems(entry, now) {
	if (entry.Hosts.length === 0) return [];
	const notes = entry.Hosts.flatMap((host) => host.Warnings ?? []);
	if (!entry.CA && entry.Hosts.some((host) => !host.OwnCertificate)) notes.push("To get certificates from Let's Encrypt and accept its terms of service: skep entry set --email ADDRESS");
	if (entry.Error) notes.push(`${entry.CA}: ${entry.Error}`);
	for (const host of entry.Hosts) {
		const wait = seconds(host.NextAttempt) - now;
		if (host.Error) notes.push(`${host.Wildcard || host.Host}: ${host.Error}${wait > 0 ? ` (next attempt in ${duration(wait)})` : ""}`);
	}
	if (entry.Nodes.length === 0 && entry.NodeConstraints?.length) notes.push(`No node accepts requests: none has ${entry.NodeConstraints.join(", ")}`);
	for (const node of entry.Nodes) if (node.Error) notes.push(`${node.Hostname}: ${node.Error}`);
	return [...new Set(notes)];
}
function obstacle(host, entry, service, now) {
	if (entry.Nodes.every((node) => node.Error)) return "no node accepts requests";
	if (service.maintenance) return "in maintenance";
	if (host.Tasks === 0 && !service.asleep && !host.RedirectsTo) return "no task runs";
	if (host.Failing) return "answers with errors";
	return service.plain || certificate(host, entry, now).valid ? "" : "no valid certificate";
}
var hostOf = (address) => address.replace(/\/.*/, "");
var isError = (request) => request.Status >= 500;
function byAddress(requests, addresses) {
	const found = new Map();
	for (const request of requests) {
		const segments = request.Path.split("/");
		const paths = segments.map((_, i) => segments.slice(0, segments.length - i).join("/"));
		const address = [request.Host, request.Host.replace(/^[^.]*/, "*")].flatMap((host) => paths.map((path) => host + path)).find((one) => addresses.has(one)) ?? request.Host;
		if (!found.has(address)) found.set(address, []);
		found.get(address)?.push(request);
	}
	return found;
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
var COLUMNS$5 = [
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
			children: value.missing
		}),
		a(List, {
			name: "requests",
			rows,
			version: 0,
			columns: COLUMNS$5,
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
function rowsOf(services, entry) {
	const byName = new Map(services.map((s) => [nameOf$1(s), s]));
	const stateOf = (s) => ({
		asleep: !!s?.Scale?.Asleep,
		maintenance: !!label(s, MAINTENANCE),
		plain: label(s, "skep.host.plain") === "allow",
		logs: label(s, "skep.host.log")
	});
	if (entry) return entry.Hosts.map((host) => {
		const state = stateOf(byName.get(host.Service));
		const found = certificate(host, entry, now());
		const text = obstacle(host, entry, state, now());
		const kind = state.maintenance ? "waiting" : text && (found.valid || host.Tasks === 0 && !state.asleep) ? "failed" : found.kind;
		return {
			address: addressOf(host),
			service: host.Service,
			kind,
			obstacle: text,
			...state,
			host,
			certificate: found
		};
	});
	return services.flatMap((s) => hostsOf(s).map((address) => {
		const state = stateOf(s);
		const text = state.maintenance ? "in maintenance" : !state.asleep && store.summary(s.ID).running === 0 ? "no task runs" : "";
		return {
			address,
			service: nameOf$1(s),
			kind: state.maintenance ? "waiting" : text ? "failed" : "off",
			obstacle: text,
			...state
		};
	}));
}
function useHosts() {
	const services = useServices();
	const entry = usePolled(isAdmin() ? "/skep/v1/entry" : void 0);
	return {
		value: A(() => services.value && (entry.value || !isAdmin()) ? rowsOf(services.value, entry.value) : void 0, [services.value, entry.value]),
		error: entry.error ?? services.error ?? "",
		entry: entry.value
	};
}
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
var hostHref = (r) => href("hosts", ...r.address.split("/"));
var errorCount = (r) => parseInt(r.errors ?? "0", 10);
var canRenew = (r) => !!r.host?.ExpiresAt && !r.host.OwnCertificate;
var maintain = (r) => openDialog(`Maintenance of ${r.service}`, (close) => a(Maintenance, {
	row: r,
	close
}));
var isOnlyPlain = (r) => r.plain && r.certificate?.valid === false;
var stateText = (r) => r.obstacle || (r.host?.RedirectsTo ? `redirects to ${r.host.RedirectsTo}` : r.asleep ? "sleeps; a request starts it" : isOnlyPlain(r) ? "HTTP only" : "");
var State = ({ row }) => a("span", {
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
var COLUMNS$4 = [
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
		cell: (r) => a(State, { row: r }),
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
var ACTIONS$1 = [{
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
			columns: COLUMNS$4,
			sort: "name",
			urgent: (r) => bad(r.kind),
			actions: mayChange() ? ACTIONS$1 : [],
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
					r.obstacle ? a(State, { row: r }) : a(Certificate, { row: r })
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
		await change(row.service, (spec) => withLabel(spec, MAINTENANCE, config));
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
// src/volumes/backup.tsx
var backupsPath = (volume, work) => `/skep/v1/swarm-backups/${encodeURIComponent(volume)}/${work}`;
function complete(name, work) {
	const isAnswer = (error) => error instanceof ApiError && error.status !== 0;
	return again(() => call("POST", backupsPath(name, work), {}), null, isAnswer).finally(refresh);
}
function backUp({ Name, schedule, isDump }) {
	if (!schedule) return;
	confirmAction({
		title: `Back up ${Name} now?`,
		label: "Back up",
		outlasts: true,
		command: skep("volume", "backup", schedule.name),
		children: a($, { children: [a("p", {
			class: "d-break",
			children: [
				"The backup goes to ",
				schedule.to,
				". ",
				isDump ? "It contains the output of the service's dump command." : "The containers are frozen for the last changes, usually for less than a second."
			]
		}), schedule.keep && a("p", {
			class: "waiting",
			role: "note",
			children: [
				"The service keeps ",
				schedule.keep,
				", so this backup replaces an earlier one of the same day or period. If data was lost since then, restore first."
			]
		})] }),
		run: async () => {
			const { Backups, Hostname } = await complete(schedule.name, "make");
			toast(Backups.map((b) => `${b.Volume} on ${Hostname} is backed up: ${bytes(b.Size)}, of which ${bytes(b.Sent ?? 0)} were sent.`).join(" "));
		}
	});
}
function checkBackups({ Name, schedule }) {
	if (!schedule) return;
	confirmAction({
		title: `Check the backups of ${Name}?`,
		label: "Check",
		outlasts: true,
		command: skep("volume", "backups", "--check", schedule.name),
		children: a("p", {
			class: "d-break",
			children: [
				"A node reads all backups from ",
				schedule.to,
				". That can take hours, and some providers charge for it. The check ends if you close this browser tab."
			]
		}),
		run: async () => {
			const { Backups } = await complete(schedule.name, "check");
			if (Backups.length === 0) throw new Error(`No backups were found in ${schedule.to}.`);
			const damaged = Backups.filter((b) => b.Damaged || b.Damage);
			const newest = damaged.at(-1);
			if (newest) throw new Error(`${damaged.length} of ${count(Backups.length, "backup")} damaged. The backup of ${moment$1(seconds(newest.Time))}: ${newest.Damage}`);
			toast(`No damage in ${count(Backups.length, "backup")} of ${Name}.`);
		}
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
			if (last.Step === "cancelled") throw new Error(step(last, nodeName));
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
			step(move, nodeName),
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
// src/volumes/leaving.ts
function fits(node, constraint) {
	const [, key = "", operator, wanted = ""] = /^\s*(\S+?)\s*(==|!=)\s*(.*?)\s*$/.exec(constraint) ?? [];
	const fields = {
		"node.id": node.ID,
		"node.hostname": node.Name,
		"node.role": node.Role === "observer" ? "manager" : node.Role
	};
	const value = key.startsWith("node.labels.") ? node.Labels?.[key.slice(12)] ?? "" : fields[key];
	return value === void 0 || value.toLowerCase() === wanted.toLowerCase() === (operator === "==");
}
function targets(nodes, from) {
	return [...nodes].filter((n) => n.ID !== from && n.State === "ready" && n.Availability === "active").sort((a, b) => a.Name.localeCompare(b.Name));
}
function leaving(node, others, records, forecast, serviceName) {
	const moves = (forecast.Moves ?? []).filter((m) => m.From === node.ID && m.To !== node.ID);
	const rows = [...moves, ...(forecast.Waits ?? []).map((w) => ({
		...w,
		To: w.From === node.ID ? w.MoveTo ?? "" : ""
	}))];
	const found = new Map();
	for (const record of records.filter((r) => r.NodeID === node.ID && r.Services.length > 0)) {
		const own = rows.filter((row) => record.Services.includes(serviceName(row.Service)));
		const planned = own.find((row) => row.To && record.Name.match(/\d+/g)?.includes(String(row.Slot))) ?? own.find((row) => row.To);
		const to = own.length > 0 ? planned?.To : others.find((other) => (record.Constraints ?? []).every((c) => fits(other, c)))?.ID;
		found.set(record.Name, {
			volume: record.Name,
			services: record.Services,
			idle: own.length === 0,
			to: to ?? ""
		});
	}
	for (const move of moves) for (const volume of move.Volumes ?? []) if (!found.has(volume) && !volume.includes("{{")) found.set(volume, {
		volume,
		services: [serviceName(move.Service)],
		idle: false,
		to: move.To
	});
	return [...found.values()].map((one) => node.State === "ready" ? one : {
		...one,
		to: ""
	});
}
// src/volumes/move.tsx
function moveVolume(volume) {
	openDialog(`Move ${volume.Name}`, (close) => a(MoveDialog, {
		volume,
		close
	}));
}
function MoveDialog({ volume, close }) {
	const [to, setTo] = s("");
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
		toast(step(await follow(volume.Name, begun.ID), nodeName));
	};
	const choose = (id) => {
		setTo(id);
		setFlags([]);
		setRefusal("");
	};
	const from = nodeName(volume.NodeID);
	return a(Confirm, {
		title: `Move ${volume.Name}?`,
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
			a(Progress, { move })
		]
	});
}
// src/volumes/restore.tsx
var describe$1 = (backup) => `${moment$1(seconds(backup.Time))} (${duration(now() - seconds(backup.Time))} ago, ${bytes(backup.Size)})`;
var keyOf = (backup) => `${backup.Time} ${backup.Origin}`;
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
	openDialog(`Restore ${volume.Name}`, (close) => a(Restore, {
		volume,
		close
	}));
}
function Restore({ volume: { Name, NodeID }, close }) {
	const [node, setNode] = s("");
	const [picked, setPicked] = s("");
	const [flags, setFlags] = s([]);
	const { move, follow } = useFollower(`The managers continue the restore of ${Name}.`);
	const listed = useAnswer(backupsPath(Name, "list"), { Node: node });
	const backups = (listed.answer?.Backups ?? []).filter((b) => !b.Damaged).toReversed();
	const backup = backups.find((b) => keyOf(b) === picked);
	const selection = backup ? {
		Until: Math.floor(seconds(backup.Time)),
		Origin: backup.Origin
	} : {};
	const body = backups.length > 0 ? {
		Node: node,
		...selection,
		...permits(flags)
	} : void 0;
	const { answer: chosen, error = listed.error ?? "" } = useAnswer(backupsPath(Name, "choose"), body);
	const run = async () => {
		const begun = await call("POST", backupsPath(Name, "restore"), {
			...body,
			Node: chosen?.NodeID,
			Backups: chosen?.Backups
		});
		toast(step(await follow(Name, begun.ID), nodeName));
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
		title: `Restore ${Name}?`,
		label: "Restore",
		danger: true,
		typed: Name,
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
								children: describe$1(b)
							}, keyOf(b)))]
						})]
					}),
					a(NodeChoice, {
						label: "Node",
						none: `${nodeName(NodeID)}, which has the volume`,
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
			}) : chosen ? a(Question, { chosen }) : listed.answer && !body ? a("p", {
				class: "error",
				role: "alert",
				children: [Name, " has no readable backup."]
			}) : a("p", {
				class: "d-forecast faint",
				"aria-busy": "true",
				children: "Reading the backups…"
			}),
			a(Progress, { move })
		]
	});
}
function Question({ chosen }) {
	const stopped = chosen.Services.filter((s) => s.HasTask).map((s) => s.Name).join(", ");
	return a("div", {
		class: "d-forecast",
		role: "status",
		children: [chosen.Backups.map((b) => a("p", { children: [
			a("b", { children: b.Volume }),
			" on ",
			chosen.Hostname,
			" gets the files of ",
			describe$1(b),
			"."
		] }, b.Volume)), a("p", { children: [stopped && `This restarts ${stopped} on ${chosen.Hostname}. `, "Replaced files are kept for a day."] })]
	});
}
// src/volumes/screen.tsx
function useVolumes() {
	const version = useStore("Nodes");
	const services = useServices();
	const records = usePolled(isAdmin() ? "/skep/v1/swarm-volumes" : void 0);
	return {
		value: A(() => {
			const known = isAdmin() ? records.value : services.value && recordsOf(services.value);
			return known && services.value && volumesOf(known, services.value, store.Nodes, now());
		}, [
			services.value,
			records.value,
			version
		]),
		error: records.error ?? services.error ?? ""
	};
}
var holder = (v) => v.NodeID ? nodeName(v.NodeID) : "";
var canMove = (v) => v.Services.length > 0 && !v.move;
var canRestore = (v) => !!v.backup && !v.isDump && !v.move;
var canBackUp = (v) => !!v.schedule && !v.move;
var stateWord = (v) => v.text || "backed up";
var Words = ({ state }) => a("span", {
	class: state.kind === "running" ? void 0 : state.kind,
	title: state.text,
	children: state.text
});
var Saved = ({ volume: v }) => v.Services.length > 0 ? a($, { children: [v.isDump && "dump: ", a(Words, { state: backupState(v.backup, now()) })] }) : null;
var Standby = ({ volume: v }) => v.standby ? a(Words, { state: standbyState(v.standby, nodeName, now()) }) : a("span", {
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
	text: step(v.move, nodeName)
} }) : v.kind === "lost" ? a(Words, { state: v }) : a($, { children: holder(v) });
var COLUMNS$3 = [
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
		width: "minmax(9rem, 2fr)",
		cell: (v) => a("b", { children: v.Name }),
		sort: (v) => v.Name
	},
	{
		id: "node",
		title: "Node",
		width: "minmax(7rem, 2fr)",
		cell: (v) => a(Holder, { volume: v }),
		sort: holder
	},
	{
		id: "services",
		title: "Used by",
		width: "minmax(8rem, 2fr)",
		drop: 1,
		cell: (v) => a(Users, { volume: v }),
		sort: (v) => v.Services.join()
	},
	{
		id: "backup",
		title: "Last verified backup",
		width: "minmax(10rem, 3fr)",
		cell: (v) => a(Saved, { volume: v }),
		sort: (v) => seconds(v.backup?.Last?.Time)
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
	return a($, { children: [a(Stale, { error }), a(List, {
		name: "volumes",
		rows,
		version: 0,
		columns: COLUMNS$3,
		sort: "name",
		urgent: (v) => bad(v.kind),
		actions: mayChange() ? ACTIONS : [],
		href: (v) => href("volumes", v.Name),
		label: (v) => v.Name,
		hint: "Filter: name, node:m1, state:bad",
		fields: (v) => ({
			name: v.Name,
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
				a("b", { children: v.Name }),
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
	})] });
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
	const { backup, standby, nextBackup } = volume;
	return a($, { children: [
		a(Stale, { error }),
		a(Title, {
			kind: volume.kind,
			state: stateWord(volume),
			name,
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
						disabled: !volume.schedule,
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
					})
				]
			})
		}),
		a("div", {
			class: "d-page",
			children: [
				a(Progress, { move: volume.move }),
				a(Facts$1, { facts: [
					["Node", holder(volume)],
					["Used by", a(Users, { volume })],
					["Last verified backup", volume.Services.length > 0 && a($, { children: [a(Saved, { volume }), backup?.Last && backup.StartedAt && "; one is being made"] })],
					["Last full check", backup?.Last && a(Words, { state: checkState(backup, now()) })],
					["Target", volume.schedule?.to],
					["Size of the backup", backup?.Last && bytes(backup.Last.Size)],
					["Next backup", nextBackup && `in ${duration(seconds(nextBackup) - now())}`],
					["Standby", a(Standby, { volume })],
					["Other copies", volume.Copies?.map((copy) => nodeName(copy.NodeID)).join(", ")]
				] }),
				backup?.Failure && a("p", {
					class: "error",
					children: [
						"The backup of ",
						moment$1(seconds(backup.Failure.Time)),
						" failed: ",
						backup.Failure.Error
					]
				}),
				backup?.Warning && a("p", {
					class: "waiting",
					children: ["Warning of the last backup: ", backup.Warning]
				}),
				standby?.Error && a("p", {
					class: "error",
					children: ["Standby: ", standby.Error]
				}),
				volume.isDump && a("p", {
					class: "soft",
					children: "The backups contain the output of a command instead of the files, so the page cannot restore them."
				}),
				!backup && volume.Services.length > 0 && a("p", {
					class: "soft",
					children: [
						"For scheduled backups, give its service the labels ",
						a("code", { children: "skep.backup" }),
						", ",
						a("code", { children: "skep.backup.to" }),
						" and ",
						a("code", { children: "skep.backup.secret" }),
						"."
					]
				})
			]
		})
	] });
}
// src/cluster/answers.tsx
var MAX_FINDINGS = 2;
var useFailures = () => usePolled("/skep/v1/swarm/failures");
function Answers() {
	return a($, { children: [
		a(Reachable, {}),
		a(Safe, {}),
		a(Needed, {})
	] });
}
function Card({ question, error, answer }) {
	let content = a("p", {
		class: "faint",
		children: "Checking…"
	});
	if (error) content = a("p", {
		title: error,
		children: [
			a(Mark, {
				kind: "lost",
				label: ""
			}),
			" Unknown: ",
			error
		]
	});
	else if (answer) content = a($, { children: [a("p", { children: [
		a(Mark, {
			kind: answer.kind,
			label: ""
		}),
		" ",
		a("a", {
			href: answer.link,
			children: a("b", { children: answer.text })
		})
	] }), answer.findings?.slice(0, MAX_FINDINGS).map((f, i) => a("p", {
		class: "soft finding",
		title: f.text,
		children: [
			a("a", {
				href: f.link,
				children: f.name
			}),
			": ",
			f.text
		]
	}, i))] });
	return a("section", {
		"aria-label": question,
		children: [a("h2", { children: question }), content]
	});
}
function Reachable() {
	const { value: hosts, error, entry } = useHosts();
	const version = useStore("Services", "Tasks");
	const down = useThrottled(() => [...store.Services.values()].filter((s) => {
		const summary = store.summary(s.ID);
		return !s.Mode?.endsWith("job") && summary.running === 0 && summary.target > 0;
	}), version, []);
	const blocked = (hosts ?? []).filter((h) => h.obstacle).sort((a, b) => SEVERITY.indexOf(a.kind) - SEVERITY.indexOf(b.kind));
	const findings = [...blocked.map((h) => ({
		name: h.address,
		link: hostHref(h),
		text: h.obstacle
	})), ...down.map((s) => ({
		name: s.Name,
		link: href("services", s.Name),
		text: "no task runs"
	}))];
	const parts = [blocked.length > 0 && count(blocked.length, "host name"), down.length > 0 && count(down.length, "service")].filter(Boolean);
	let good = "Yes: all services that should run have a task";
	if (hosts?.length) good = entry ? `Yes: all services, and ${count(hosts.length, "host name")}` : "All services run; only admins see certificates";
	const answer = {
		kind: parts.length > 0 ? "failed" : "running",
		text: parts.length > 0 ? `No: ${parts.join(" and ")} ${findings.length === 1 ? "is" : "are"} unreachable` : good,
		link: href(blocked.length > 0 ? "hosts" : "services"),
		findings
	};
	return a(Card, {
		question: "Is everything reachable?",
		error,
		answer: hosts && answer
	});
}
function Safe() {
	const { value, error } = useVolumes();
	const used = (value ?? []).filter((v) => v.Services.length > 0);
	const unsafe = used.filter((v) => bad(v.kind)).sort((a, b) => SEVERITY.indexOf(a.kind) - SEVERITY.indexOf(b.kind));
	const all = count(used.length, "volume");
	const good = used.length > 0 ? `Yes: ${all} with a current backup` : "No volume of the swarm is in use";
	const answer = {
		kind: unsafe[0]?.kind ?? (used.length > 0 ? "running" : "off"),
		text: unsafe.length > 0 ? `No: ${unsafe.length} of ${all} ${unsafe.length === 1 ? "needs" : "need"} attention` : good,
		link: href("volumes"),
		findings: unsafe.map((v) => ({
			name: v.Name,
			link: href("volumes", v.Name),
			text: v.text
		}))
	};
	return a(Card, {
		question: "Is the data safe?",
		error,
		answer: value && answer
	});
}
function Needed() {
	const { value, error } = useFailures();
	const needed = (value?.Nodes ?? []).filter((n) => n.Problems.length > 0);
	const names = needed.length > 3 ? count(needed.length, "host") : needed.map((n) => n.Hostname).join(", ");
	const answer = {
		kind: needed.length > 0 ? "waiting" : "running",
		text: (names || "Any single host may fail") + (value?.Unchecked ? ` (${value.Unchecked} not checked)` : ""),
		link: href("failures"),
		findings: needed.map((n) => ({
			name: n.Hostname,
			link: href("nodes", n.Hostname),
			text: n.Problems[0]?.Text ?? ""
		}))
	};
	return a(Card, {
		question: "Which host may not fail?",
		error,
		answer: value && answer
	});
}
// src/charts/events.ts
var imageName = (image) => image.replace(/@.*/, "").replace(/.*\//, "");
function ofService(action, a) {
	if (action !== "update") return [
		"running",
		`${action}d`,
		`${action}d`
	];
	const parts = [];
	if (a["image.new"]) parts.push(imageName(a["image.new"]));
	if (a["replicas.new"]) parts.push(`${a["replicas.old"]} → ${a["replicas.new"]} tasks${a["cause"] ? `: ${a["cause"]}` : ""}`);
	const known = UPDATES[a["updatestate.new"] ?? ""];
	if (known && parts.length === 0 && !a["client"]) return [
		known[0],
		known[1],
		""
	];
	return [
		"running",
		parts.join(", ") || "settings changed",
		a["image.new"] ? imageName(a["image.new"]) : a["replicas.new"] ? `${a["replicas.new"]} tasks` : "updated"
	];
}
function ofNode(action, a) {
	if (action !== "update") return [
		"off",
		`${action}d`,
		""
	];
	const state = a["state.new"];
	if (state) return [
		state === "ready" ? "running" : "lost",
		`is ${state}`,
		state
	];
	if (a["disk.new"]) return a["disk.new"] === "full" ? [
		"failed",
		"its disk is full",
		"disk full"
	] : [
		"running",
		"its disk has space again",
		""
	];
	const next = a["availability.new"] ?? a["role.new"] ?? "changed";
	return [
		"running",
		`is now ${next}`,
		next
	];
}
function happening(event) {
	const a = event.Actor?.Attributes ?? {};
	const where = a["node"] ? ` on ${a["node"]}` : "";
	const [kind, text, mark] = event.Type === "task" ? [
		"failed",
		`${a["name"]} failed${where}: ${shortError(a["error"] ?? "")}`,
		""
	] : event.Action === "backup_fail" ? [
		"failed",
		`the backup of ${a["name"]} failed: ${shortError(a["error"] ?? "")}`,
		""
	] : event.Action === "backup_overdue" ? [
		"failed",
		`the last backup of ${a["name"]} is too old`,
		""
	] : event.Type === "node" ? ofNode(event.Action, a) : ofService(event.Action, a);
	return {
		time: (event.timeNano ?? 0) / 1e9,
		kind,
		text,
		client: a["client"] ?? "",
		mark
	};
}
function concerns(event, type, id, name) {
	return event.Type === "task" || event.Action.startsWith("backup_") ? event.Actor?.Attributes?.[type] === name : event.Type === type && event.Actor?.ID === id;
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
		children: a("p", {
			class: "error",
			role: "alert",
			children: error
		})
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
	const note = extras.target ? `target: ${FORMATS[kind](extras.target)}${kind === "cpu" ? " of a core" : ""}` : limit ? `limit of a task: ${FORMATS[kind](limit)}` : "";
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
			"aria-label": `${plain(text)}, ${nameOf(line)}, ${clock$1(line.Time)}${open ? ", opened" : ""}`
		},
		children: [
			a("time", { children: clock$1(line.Time) }),
			a("span", {
				class: `d-task d-c${color(line)}`,
				children: nameOf(line)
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
function nameOf(line) {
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
	return lines.map((l) => `${l.Time}Z ${nameOf(l)} ${plain(l.Line)}\n`).join("");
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
					a("th", { children: "Due" }),
					a("th", { children: "Reason" }),
					a("th", { children: "Outcome" }),
					a("th", { children: "Took" })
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
			await change(row.ID, restarted);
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
			await change(row.ID, (spec) => withLabel(spec, PAUSE, pause ? "true" : ""));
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
function networkName(id) {
	return store.Networks.get(id)?.Name ?? id;
}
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
	const before = A(() => found?.PreviousSpec && facts(found.PreviousSpec, networkName), [found]);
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
			before && a("section", {
				class: "d-card",
				children: [a("h2", { children: ["Last change ", a("span", {
					class: "faint d-plain",
					children: a(Ago, { time: found.UpdatedAt })
				})] }), a(Changes, {
					list: changes(before, now),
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
		a(Mark, { kind: kindOf(task, node) }),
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
var kind$1 = (task) => kindOf(task, node(task));
var word$1 = (task) => kind$1(task) === "lost" ? "lost" : !ended(task) && !wanted(task) ? "stopping" : task.State;
function columns$1(service, old, failures, shell) {
	const usage = (t) => store.taskLoad.get(t.ID);
	return [
		{
			id: "slot",
			title: "Task",
			width: "minmax(9rem, 1fr)",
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
				time: t.Since,
				ago: false
			}),
			sort: (t) => t.Since ?? 0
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
					time: t.Since,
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
var KEYS = [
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
	useKeys("This service", [...KEYS.map(([key, tab, label]) => ({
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
function columns(table, named) {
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
				none: "no service"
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
	const list = A(() => columns(table, named), [named, table]);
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
			run: (d) => removeObject(noun, d, named.get(d.Name)?.map((user) => user.id))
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
				users(table, named, d).map((s) => s.Name).join(", ") || "no service",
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
var RETRY = 2e3;
var counter = 0;
function read(raw) {
	const a = raw.Actor?.Attributes ?? {};
	const service = a["com.docker.swarm.service.name"];
	const name = a["com.docker.swarm.task.name"] ?? a.name ?? short(raw.Actor?.ID ?? "");
	const shown = service ? name.replace(/\.[a-z0-9]{25}$/, "") : name;
	const detail = Object.entries(a).filter(([k]) => k !== "name" && !k.startsWith("com.docker.")).map(([k, v]) => `${k}=${v}`).join("  ");
	counter += 1;
	return {
		id: String(counter),
		time: (raw.timeNano ?? 0) / 1e9 || seconds(raw.time),
		type: raw.Type,
		action: raw.Action,
		node: raw.Node ?? "",
		name: shown,
		link: linkOf(raw, service ?? ""),
		detail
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
var COLUMNS$2 = [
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
			class: /die|oom|kill|unhealthy/.test(e.action) ? "failed" : void 0,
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
			class: "faint",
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
			timer = window.setTimeout(follow, RETRY);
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
			columns: COLUMNS$2,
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
		width: "minmax(8rem, 1fr)",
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
				children: [endpoints(n), " tasks"]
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
// src/screens/node.tsx
var serviceOf = (t) => store.Services.get(t.Service ?? "");
var nodeOf = (t) => store.Nodes.get(t.Node ?? "");
var name = (t) => taskName(t, serviceOf(t), nodeOf(t));
var kind = (t) => wanted(t) || ended(t) ? kindOf(t, nodeOf(t)) : "off";
var word = (t) => !wanted(t) && !ended(t) && nodeOf(t)?.State === "ready" ? "stopping" : WORDS$3[kind(t)];
var COLUMNS$1 = [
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
						time: t.Since,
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
		columns: COLUMNS$1,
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
					time: t.Since,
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
	const labels = {
		active: "Activate",
		pause: "Pause",
		drain: "Drain"
	};
	return a("span", {
		class: "buttons",
		children: [others.map((a$1) => a("button", {
			type: "button",
			onClick: () => setAvailability(node, a$1),
			children: [labels[a$1], "…"]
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
			text: `${load ? percent(load[0] / cores) : "unknown"} of ${node.Cpus} cores${cpu ? `, ${cpu} reserved` : ""}`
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
function compareStates(old, next, network) {
	const out = [];
	for (const name of [...new Set([...old.keys(), ...next.keys()])].sort()) {
		const [a, b] = [old.get(name), next.get(name)];
		const both = old.has(name) && next.has(name);
		if (!old.has(name)) out.push({
			name,
			kind: b ? "created" : "unknown",
			changes: b ? changes([], facts(b, network)) : []
		});
		else if (!next.has(name)) out.push({
			name,
			kind: "removed",
			changes: []
		});
		else if (both && a && b) {
			const found = changes(facts(a, network), facts(b, network));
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
function describe(stack, history, deploy) {
	const older = history.slice(history.indexOf(deploy) + 1);
	return deploy.Services.filter((s) => !s.Inherited).map((s) => {
		const name = ownName(stack, s.Name);
		if (s.Change === "created") return `+ ${name}`;
		if (s.Change === "removed") return `− ${name}`;
		const before = older.map((d) => d.Services.find((o) => o.Name === s.Name && !o.Reverted)).find(Boolean)?.Spec;
		if (!before) return name;
		if (image(before) !== image(s.Spec) && tag(before) !== tag(s.Spec)) return `${name} ${tag(before)} → ${tag(s.Spec)}`;
		const found = changes(facts(before), facts(s.Spec));
		const [only] = found;
		if (!only) return `${name} restarted`;
		return found.length > 1 || !only.old || !only.new ? `${name}: ${count(found.length, "setting")}` : `${name} ${only.old} → ${only.new} ${only.name}`;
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
	const list = compareStates(now, stateAt(history, deploy.ID, now), networkName).filter((d) => work.includes(d.name));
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
		if (other === "now") return compareStates(own, now, networkName);
		const base = other ? stateAt(history, other, now) : new Map();
		return history.findIndex((d) => d.ID === other) < position && other ? compareStates(own, base, networkName) : compareStates(base, own, networkName);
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
				children: [a("span", {
					class: "soft",
					children: [
						a(Ago, { time: d.Time }),
						i === 0 && " · latest",
						hasFailed(d) && a($, { children: [" · ", a("span", {
							class: "failed",
							children: "failed"
						})] })
					]
				}), a("span", { children: describe(stack, history, d).slice(0, 6).join(", ") })]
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
		return compareStates(earlier[0] ? stateAt(history, earlier[0].ID, now) : new Map(), stateAt(history, ID, now, true), networkName);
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
function stacks() {
	const found = new Map();
	for (const service of store.Services.values()) {
		if (!service.Stack) continue;
		const s = store.summary(service.ID);
		const stack = found.get(service.Stack) ?? {
			Name: service.Stack,
			services: [],
			kind: "off",
			running: 0,
			target: 0,
			updated: 0
		};
		stack.services.push(service);
		if (SEVERITY.indexOf(s.kind) < SEVERITY.indexOf(stack.kind)) stack.kind = s.kind;
		stack.running += s.running;
		stack.target += s.target;
		stack.updated = Math.max(stack.updated, service.Updated ?? 0);
		found.set(service.Stack, stack);
	}
	return found;
}
var COLUMNS = [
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
		cell: (s) => a("b", { children: s.Name }),
		sort: (s) => s.Name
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
		title: "Last update",
		width: "8rem",
		first: -1,
		cell: (s) => a(Ago, { time: s.updated }),
		sort: (s) => s.updated
	}
];
function Trouble({ stack }) {
	const text = stack.services.map((s) => ({
		name: ownName(stack.Name, s.Name),
		...store.summary(s.ID)
	})).filter((s) => bad(s.kind)).map((s) => `${s.name}: ${trouble(s)}`).join("; ");
	return text ? a("span", {
		class: stack.kind,
		title: text,
		children: text
	}) : a(PreviewNote, { services: stack.services });
}
function StacksScreen() {
	const version = useStore("Services", "Tasks");
	const rows = useThrottled(stacks, version, []);
	return a(List, {
		name: "stacks",
		rows,
		version,
		columns: COLUMNS,
		sort: "name",
		urgent: (s) => bad(s.kind),
		href: (s) => href("stacks", s.Name),
		label: (s) => s.Name,
		fields: (s) => ({
			name: s.Name,
			service: s.services.map((o) => o.Name),
			state: [WORDS$3[s.kind], bad(s.kind) ? "bad" : "ok"]
		}),
		small: (s) => a($, { children: [a("span", {
			class: "line1",
			children: [
				a(Mark, { kind: s.kind }),
				a("b", { children: s.Name }),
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
			a("p", { children: "A stack is a group of services from one Compose file. Deploy one with:" }),
			a(Copy, { text: "skep stack deploy --compose-file compose.yml shop" })
		] })
	});
}
function StackScreen({ name }) {
	const version = useStore("Services", "Tasks", "Load");
	const stack = A(stacks, [version]).get(name);
	const services = A(() => new Map(stack?.services.map((s) => [s.ID, s])), [version, name]);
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
	const name = stack.Name;
	const past = usePast(name);
	const { value } = past;
	const rollout = value?.latest;
	return a($, { children: [
		a(Title, {
			kind: stack.kind,
			name,
			note: a("span", {
				class: "d-note",
				children: [a("span", { children: [
					count(stack.services.length, "service"),
					" · ",
					stack.running,
					" of ",
					stack.target,
					" tasks running"
				] }), a(PreviewNote, { services: stack.services })]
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
				}
			]
		})
	] });
}
// src/volumes/drain.tsx
async function find(node) {
	const [services, records, forecast] = await again(() => Promise.all([
		get("/services"),
		get("/skep/v1/swarm-volumes"),
		call("POST", "/skep/v1/forecast", {
			Node: node.ID,
			Availability: "drain"
		})
	]));
	const others = targets(store.Nodes.values(), node.ID);
	const standbys = services.flatMap((s) => s.Standbys ?? []).filter((s) => s.State === "current" && !s.Error && others.some((n) => n.ID === s.Node));
	return leaving(node, others, records, forecast, (id) => store.Services.get(id)?.Name ?? id).map((one) => {
		const standby = standbys.find((s) => s.Volumes.includes(one.volume));
		return standby && !one.idle && node.State === "ready" ? {
			...one,
			to: "",
			standby: standby.Node
		} : one;
	});
}
function Drain({ node, close }) {
	const [volumes, setVolumes] = s();
	const [error, setError] = s("");
	const [moved] = s(() => new Set());
	const { move, follow, signal } = useFollower(`${node.Name} was not drained. The managers finish the move that has begun.`);
	y(() => void find(node).then(setVolumes, (cause) => setError(cause.message)), [node.ID]);
	const open = (volumes ?? []).filter((one) => !moved.has(one.volume));
	const moving = open.filter((one) => one.to);
	const run = async () => {
		for (const { volume, to } of moving) {
			if (moved.has(volume)) continue;
			try {
				const begun = await call("POST", movePath(volume), {
					Node: to,
					From: node.ID
				});
				for (const name of (await follow(volume, begun.ID)).Volumes) moved.add(name);
			} catch (cause) {
				const { message } = cause;
				const advice = message.includes("--replace") ? ` First move ${volume} on the screen Volumes.` : "";
				throw new Error(`${node.Name} was not drained: ${message}${advice}`);
			}
			signal.throwIfAborted();
		}
		await applyAvailability(node, "drain");
	};
	const choose = (volume, to) => setVolumes((all) => all?.map((one) => one.volume === volume ? {
		...one,
		to
	} : one));
	const commands = [...moving.map((one) => skep("volume", "move", one.volume, nodeName(one.to))), (moving.length > 0 ? skep : docker)("node", "update", "--availability", "drain", node.Name)];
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
					onChange: (to) => choose(one.volume, to)
				}, one.volume)), open.length > 1 && a("p", {
					class: "soft",
					children: "Volumes of the same task move together, to the node of the first one."
				})]
			}),
			a(Progress, { move }),
			moving.length > 0 && a("p", {
				class: "soft",
				children: "The forecast for a drain without these moves:"
			}),
			a(Preview, { request: {
				Node: node.ID,
				Availability: "drain"
			} }, moved.size)
		]
	});
}
function Offer({ node, one, onChange }) {
	const users = one.services.join(", ");
	if (one.standby) return a("p", { children: [
		users,
		" stops, and its standby on ",
		nodeName(one.standby),
		" gets the last changes of ",
		one.volume,
		" and takes over."
	] });
	const nodes = node.State === "ready" ? targets(store.Nodes.values(), node.ID) : [];
	return a("div", { children: [a(NodeChoice, {
		label: `Move ${one.volume} of ${users}${one.idle ? " (no task at present)" : ""} first, to`,
		none: `Leave it on ${node.Name}`,
		nodes,
		value: one.to,
		onChange
	}), !one.to && a("p", {
		class: "waiting",
		children: [
			"The files of ",
			one.volume,
			" stay on ",
			node.Name,
			". The next task of ",
			users,
			" waits for them, or starts elsewhere without them."
		]
	})] });
}
// src/details.tsx
var details_exports = __exportAll({
	Answers: () => Answers,
	Configs: () => Configs,
	Drain: () => Drain,
	Events: () => Events,
	Failures: () => Failures,
	HostScreen: () => HostScreen,
	Hosts: () => Hosts,
	ListedTraits: () => ListedTraits,
	LogsScreen: () => LogsScreen,
	Networks: () => Networks,
	NodeScreen: () => NodeScreen,
	ScaleNote: () => ScaleNote,
	Secrets: () => Secrets,
	ServiceScreen: () => ServiceScreen,
	StackScreen: () => StackScreen,
	StacksScreen: () => StacksScreen,
	VolumeScreen: () => VolumeScreen,
	Volumes: () => Volumes
});
export { Answers, Configs, Drain, Events, Failures, HostScreen, Hosts, ListedTraits, LogsScreen, Networks, NodeScreen, ScaleNote, Secrets, ServiceScreen, StackScreen, StacksScreen, VolumeScreen, Volumes, FORMATS as n, details_exports as t };
