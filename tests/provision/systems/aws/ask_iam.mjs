// For each policy and each request on standard input: whether @cloud-copilot/iam-simulate allows it, or its error.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

const { runSimulation } = createRequire(join(process.argv[2], "index.js"))("@cloud-copilot/iam-simulate");
const { policies, requests } = JSON.parse(readFileSync(0, "utf8"));
const accountId = "123456789012";

async function verdict(policy, { action, resource, context }) {
  const values = Object.entries(context).map(([key, all]) => [key, key.startsWith("route53:") ? all : all[0]]);
  const named = resource.replace(/\/\*$/, "/new");
  // A key's own policy is AWS' default: it leaves the decision to IAM.
  const toIam = { Effect: "Allow", Principal: { AWS: `arn:aws:iam::${accountId}:root` }, Action: "kms:*", Resource: "*" };
  const answer = await runSimulation(
    {
      identityPolicies: [{ name: "plan", policy }],
      serviceControlPolicies: [],
      resourceControlPolicies: [],
      resourcePolicy: named.startsWith("arn:aws:kms") ? { Version: "2012-10-17", Statement: [toIam] } : undefined,
      request: {
        principal: `arn:aws:iam::${accountId}:user/meshlab`,
        action,
        resource: { resource: named, accountId },
        contextVariables: Object.fromEntries(values),
      },
    },
    {},
  );
  return answer.resultType === "error" ? answer.errors.message : answer.overallResult === "Allowed";
}

const rows = [];
for (const policy of policies) rows.push(await Promise.all(requests.map((request) => verdict(policy, request))));
console.log(JSON.stringify(rows));
