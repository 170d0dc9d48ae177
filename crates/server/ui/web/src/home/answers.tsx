// Three questions at the top of the first screen: is everything reachable, is the data safe, and which host may not fail?
import type { ComponentChildren } from "preact";
import { useStore, useThrottled } from "../core/draw.ts";
import { count } from "../core/format.ts";
import { usePolled } from "../core/polled.ts";
import { store } from "../core/store.ts";
import { SEVERITY, type Kind } from "../core/summary.ts";
import { href } from "../core/url.ts";
import { hostHref, useHosts } from "../hosts/rows.ts";
import { Mark } from "../parts/mark.tsx";
import { useData } from "../service/traits.tsx";
import { useProtection, useVolumes } from "../volumes/rows.ts";
import { risks } from "./model.ts";

/** Findings below an answer. The link of the answer leads to all of them. */
const MAX_FINDINGS = 2;

interface Answer {
  kind: Kind;
  text: string;
  link: string;
  findings?: { name: string; link: string; text: string }[];
}

/** Response of `GET /skep/v1/swarm/failures`. */
export interface Failures {
  Nodes: { NodeID: string; Hostname: string; Problems: { Text: string; Advice?: string }[]; Failovers?: string[] }[];
  Unchecked?: number;
}

export const useFailures = () => usePolled<Failures>("/skep/v1/swarm/failures");

export function Answers() {
  return <><Reachable /><Safe /><Needed /></>;
}

function Card({ question, error, answer }: { question: string; error: string | undefined; answer: Answer | undefined }) {
  let content: ComponentChildren = <p class="faint">Checking…</p>;
  // An earlier good answer must not hide that the present one is unknown.
  if (error) content = <p title={error}><Mark kind="lost" label="" /> Unknown: {error}</p>;
  else if (answer) {
    content = (
      <>
        <p><Mark kind={answer.kind} label="" /> <a href={answer.link}><b>{answer.text}</b></a></p>
        {answer.findings?.slice(0, MAX_FINDINGS).map((f, i) => <p key={i} class="soft finding"><a href={f.link}>{f.name}</a>: {f.text}</p>)}
      </>
    );
  }
  return <section aria-label={question}><h2>{question}</h2>{content}</section>;
}

function Reachable() {
  const { value: hosts, error, entry } = useHosts();
  const version = useStore("Services", "Tasks");
  const down = useThrottled(() => [...store.Services.values()].filter((s) => {
    const summary = store.summary(s.ID);
    return !s.Mode?.endsWith("job") && summary.running === 0 && summary.target > 0;
  }), version, []);
  const blocked = (hosts ?? []).filter((h) => h.obstacle).sort((a, b) => SEVERITY.indexOf(a.kind) - SEVERITY.indexOf(b.kind));
  const findings = [
    ...blocked.map((h) => ({ name: h.address, link: hostHref(h), text: h.obstacle })),
    ...down.map((s) => ({ name: s.Name, link: href("services", s.Name), text: "no task runs" })),
  ];
  const parts = [blocked.length > 0 && count(blocked.length, "host name"), down.length > 0 && count(down.length, "service")].filter(Boolean);
  let good = "Yes: all services that should run have a task";
  if (hosts?.length) good = entry ? `Yes: all services, and ${count(hosts.length, "host name")}` : "All services run; only admins see certificates";
  const answer: Answer = { kind: parts.length > 0 ? "failed" : "running", text: parts.length > 0 ? `No: ${parts.join(" and ")} ${findings.length === 1 ? "is" : "are"} unreachable` : good, link: href(blocked.length > 0 ? "hosts" : "services"), findings };
  return <Card question="Is everything reachable?" error={error} answer={hosts && answer} />;
}

function Safe() {
  const { value, error } = useVolumes();
  const protection = useProtection();
  const used = (value ?? []).filter((v) => v.Services.length > 0 && !v.IsPreview);
  const found = risks(used, useData().value?.Services ?? []);
  const volumes = found.filter((risk) => risk.volume).length;
  const paths = found.length - volumes;
  const failure = protection.value?.Error;
  const all = count(used.length, "volume");
  const parts = [volumes > 0 && `${volumes} of ${all}`, paths > 0 && count(paths, "other mount")].filter(Boolean);
  let text = used.length > 0 ? `Yes: ${all} with a current backup` : value?.some((v) => v.IsPreview) ? "Only previews have volumes" : "No volume of the swarm is in use";
  if (failure) text = "No: the backup of the stacks has failed";
  if (found.length > 0) text = `No: ${parts.join(" and ")} ${found.length === 1 ? "needs" : "need"} attention`;
  const answer: Answer = {
    kind: failure ? "failed" : (found[0]?.kind ?? (used.length > 0 ? "running" : "off")),
    text,
    link: href("volumes"),
    // The applications below name their own volumes.
    findings: failure ? [{ name: "Backup of the stacks", link: href("volumes"), text: failure }] : [],
  };
  return <Card question="Is the data safe?" error={error || protection.error} answer={value && protection.value && answer} />;
}

function Needed() {
  const { value, error } = useFailures();
  const needed = (value?.Nodes ?? []).filter((n) => n.Problems.length > 0);
  const names = needed.length > MAX_FINDINGS + 1 ? count(needed.length, "host") : needed.map((n) => n.Hostname).join(", ");
  const answer: Answer = {
    kind: needed.length > 0 ? "waiting" : "running",
    text: (names || "Any single host may fail") + (value?.Unchecked ? ` (${value.Unchecked} not checked)` : ""),
    link: href("failures"),
    findings: needed.map((n) => ({ name: `If ${n.Hostname} fails`, link: href("nodes", n.Hostname), text: n.Problems[0]?.Text ?? "" })),
  };
  return <Card question="Which host may not fail?" error={error} answer={value && answer} />;
}
