// Host names, jobs and volumes of a real swarm. `crates/dev/e2e/tests/it/page/data_browser.rs` creates it and passes a link to its page.
//
// `db` prints its file when it starts; the file has lost its rows after the time SKEP_GOOD_BACKUP. `report` is a job with a schedule, and
// `wiki` sleeps. The volumes of all three are on worker1.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { quit, sees, shot } from "./browser.mjs";
import { closed, enter, refused } from "./swarm.mjs";

const LINK = process.env.SKEP_LINK;
const skip = !LINK && "needs a real swarm: run `cargo xtask test -p skep-e2e page`";
/** Two volumes have no backups. Those of the third are in a directory, which may be on its own node. */
const UNSAFE = /No: 3 of 3 volumes need attention/;

after(quit);

test("a user runs a job, restores a database and drains its node", { skip }, async () => {
  const { page, messages, at } = await enter(LINK);
  const press = (name) => page.getByRole("button", { name, exact: true }).click();
  await sees(page, "No: 1 host name is unreachable");
  await sees(page, UNSAFE);
  await page.getByRole("region", { name: "Which host may not fail?" }).locator("b").getByText(/worker1/).waitFor();
  await shot(page, "real-answers");
  await at("/hosts");
  await sees(page, "skep entry set --email ADDRESS");
  await sees(page, "waits for a certificate authority");
  await at("/secrets");
  await sees(page, "db (skep.backup.secret)");
  await at("/services/wiki");
  await sees(page, "Sleeps; a request starts it.");

  await at("/services/report?tab=runs");
  await press("Run now…");
  await press("Run");
  const succeeded = page.getByRole("row").filter({ hasText: /request\s*succeeded/ });
  await succeeded.nth(1).waitFor();
  await page.locator(".title").getByText("1/1").waitFor();
  await press("Pause…");
  await press("Pause");
  await sees(page, "the schedule is paused");
  await shot(page, "real-runs");
  await press("Resume…");
  await press("Resume");
  await sees(page, "next run in");
  assert.equal(await page.getByRole("table", { name: "Runs" }).getByText("request").count(), 2, "pausing and resuming start no run");

  await at("/volumes/pg");
  await press("Back up…");
  await press("Back up");
  await closed(page);
  await press("Check…");
  await press("Check");
  await closed(page);
  await sees(page, /ago: no damage in \d+ backups/);
  await shot(page, "real-volume");
  await press("Restore…");
  const good = page.locator(`option[value^="${process.env.SKEP_GOOD_BACKUP}"]`);
  await page.getByLabel(/^Backup/).selectOption(await good.getAttribute("value"));
  await page.locator("dialog .d-forecast").getByText(process.env.SKEP_GOOD_BACKUP.slice(11, 19)).waitFor();
  await sees(page, "This restarts db on worker1.");
  await page.getByLabel("Type pg to confirm").fill("pg");
  await shot(page, "real-restore");
  await press("Restore");
  await closed(page);
  await at("/services/db?tab=logs");
  await sees(page, "worker1 has rows");

  await at("/nodes/worker1");
  await press("Drain…");
  for (const offer of ["pg of db first", "pages of wiki (no task at present)", "reports of report (no task at present)"]) await sees(page, `Move ${offer}`);
  await shot(page, "real-drain");
  await press("Move and drain");
  await closed(page);
  await at("/services/db?tab=logs");
  await sees(page, "worker2 has rows");
  await at("/volumes?q=node:worker2");
  await page.locator(".row").nth(2).waitFor();
  await shot(page, "real-volumes");
  assert.deepEqual(messages, []);
});

test("a viewer sees the backups, and the managers refuse each action", { skip }, async () => {
  const { page, messages, at } = await enter(process.env.SKEP_VIEWER_LINK);
  await sees(page, UNSAFE);
  await at("/hosts");
  await sees(page, "db.example.test");
  const request = page.waitForRequest(/\/services$/);
  await at("/volumes/pg");
  await sees(page, "Size of the backup");
  assert.equal(await page.getByRole("button", { name: /Back up|Check|Restore|Move/ }).count(), 0);
  assert.deepEqual(messages, []);
  const paths = ["volumes/pg/move", "swarm-backups/pg/restore", "swarm-backups/pg/make", "swarm-backups/pg/check", "entry/renew"].map((path) => `/skep/v1/${path}`);
  for (const path of [...paths, "/services/report/update", "/nodes/worker2/update"]) await refused(page, await request, "POST", path);
});
