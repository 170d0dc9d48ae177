// The latest deploy of the managers. That of the stack `shop` has failed; tests change `world.deploys` to let one proceed.
import { now } from "./tables.mjs";

const at = (offset) => new Date((now() + offset) * 1000).toISOString();
const step = (Service, State, more = {}) => ({ Service, Change: "update", IsJob: false, After: [], State, Error: "", Task: "", ...more });

function failed(world) {
  const Error = "job shop_migrate has failed: task: non-zero exit (1) <img src=x onerror=alert(1)>";
  const Task = [...world.tables.Tasks.values()].find((t) => t.State === "failed")?.ID ?? "";
  const Steps = [step("shop_db", "done", { Change: "keep" }), step("shop_proxy", "kept"), step("shop_migrate", "kept", { IsJob: true, Error, Task }), step("shop_web", "skipped")];
  return { ID: "4", State: "failed", StartedAt: at(-400), EndedAt: at(-350), Errors: [Error], Steps };
}

export function firstDeploys(world) {
  return world.find("Services", "shop_proxy") ? { shop: failed(world) } : {};
}

export function latest(world, stack) {
  return world.deploys[stack];
}

function inspect({ world, match }) {
  const deploy = latest(world, match[1]);
  if (!deploy) throw { status: 404, message: `stack ${match[1]} has no deploy` };
  return deploy;
}

function plan({ world, match: [, stack] }) {
  const Services = [...world.tables.Services.values()].filter((s) => s.Stack === stack).map((s) => ({ Name: s.Name, Change: "update" }));
  return { Number: 3, Remove: [], Services, Questions: world.questions ?? [], Warnings: [] };
}

function apply({ world, match: [, stack], body }) {
  world.requests.push({ rollback: stack, ...body.Rollback, Accepted: body.Accepted });
  const Steps = [step(`${stack}_proxy`, "applied"), step(`${stack}_web`, "waiting", { After: [`${stack}_proxy`] })];
  world.deploys[stack] = { ID: "5", State: "running", StartedAt: at(0), EndedAt: null, Errors: [], Steps };
  return { Objects: [], Deploy: world.deploys[stack] };
}

const DEPLOY = /^\/skep\/v1\/stacks\/([^/]+)\/deploy$/;

/** As in engine.mjs. */
export const routes = [
  ["GET", DEPLOY, inspect],
  ["DELETE", DEPLOY, (request) => Object.assign(inspect(request), { State: "reverting", Errors: ["the deploy was cancelled"] })],
  ["POST", /^\/skep\/v1\/stacks\/([^/]+)\/plan$/, plan],
  ["POST", /^\/skep\/v1\/stacks\/([^/]+)\/apply$/, apply],
];
