// A failed deploy and a missing certificate in a real swarm. `crates/dev/e2e/tests/it/page/deploy_browser.rs` creates it and passes its links.
//
// The second deploy of `shop` has updated `web`, which does not return on its own, and then its migration has failed. Nothing listens
// at the address of the certificate authority.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { quit, sees, shot } from "./browser.mjs";
import { closed, enter, refused } from "./swarm.mjs";

const LINK = process.env.SKEP_LINK;
const skip = !LINK && "needs a real swarm: run `cargo xtask test -p skep-e2e page`";
const LOG = "no column <img src=x>";

after(quit);

test("a viewer reads the log of a failed migration, and cannot roll back", { skip }, async () => {
  const { page, messages, at } = await enter(process.env.SKEP_VIEWER_LINK);
  await sees(page, "The deploy failed: job shop_migrate has failed");
  const request = page.waitForRequest(/\/shop\/deploy$/);
  await at("/stacks/shop?tab=deploy");
  await page.getByLabel("Last lines of the log").getByText(LOG).waitFor();
  assert.equal(await page.getByRole("button", { name: /Roll back/ }).count(), 0);
  assert.deepEqual(messages, []);
  for (const [method, path] of [["POST", "stacks/shop/rollback"], ["POST", "stacks/shop/plan"], ["POST", "stacks/shop/apply"], ["DELETE", "stacks/shop/deploy"], ["GET", "entry/logs"], ["GET", "stack-keys"]]) {
    await refused(page, await request, method, `/skep/v1/${path}`);
  }
  await page.close();
});

test("a user finds why a certificate is missing, and rolls back a failed deploy", { skip }, async () => {
  const { page, messages, at } = await enter(LINK);
  const press = (name) => page.getByRole("button", { name, exact: true }).click();
  await page.getByRole("row", { name: "shop", exact: true }).filter({ hasText: /version 1.*failed.*job shop_migrate has failed/ }).waitFor();
  await page.getByRole("row", { name: "site", exact: true }).getByRole("link", { name: "shop.test" }).waitFor();
  await page.getByRole("region", { name: "Latest changes" }).getByText("the deploy failed: job shop_migrate has failed").waitFor();
  await page.getByRole("region", { name: "Is everything reachable?" }).getByRole("link", { name: "shop.test" }).click();
  await sees(page, "waits after an error");
  await page.getByRole("list", { name: "Problems" }).getByText(/127\.0\.0\.1:9.*refused/).waitFor();
  await page.getByRole("row").filter({ hasText: /404\s*GET shop.test\/cart/ }).first().waitFor();
  await shot(page, "real-host");

  await at("/stacks/shop");
  await press("steps");
  await page.getByLabel("Last lines of the log").getByText(LOG).waitFor();
  await page.getByRole("region", { name: "Differences" }).locator("ins").getByText("two").first().waitFor();
  const differences = await page.getByRole("region", { name: "Differences" }).innerText();
  assert.match(differences, /\.\/app\.conf\s+has changed/);
  assert.doesNotMatch(differences, /same\.conf|sha256|com\.skep|[0-9a-f]{12}/);
  await shot(page, "real-failed-deploy");
  await press("Roll back…");
  await page.locator("dialog ins").getByText("one").waitFor();
  await shot(page, "real-rollback");
  await press("Change 1 service");
  await closed(page);
  await sees(page, "The last deploy has succeeded");

  await at("/volumes");
  await press("Protect…");
  await press("Protect");
  await closed(page);
  await sees(page, "get standbys, but no backups");

  await at("/services/site?tab=scaling");
  await sees(page, "target: 50");
  await sees(page, "average of the tasks");
  await shot(page, "real-scaling");
  assert.deepEqual(messages, []);
});
