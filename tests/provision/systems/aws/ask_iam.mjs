// Read policies and requests from stdin. Print, for each pair, whether iam-simulate allows it, or its error.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

const { runSimulation } = createRequire(join(process.argv[2], "index.js"))("@cloud-copilot/iam-simulate");
const { policies, requests } = JSON.parse(readFileSync(0, "utf8"));
const accountId = "123456789012";

async function evaluate(policy, { action, resource, context }) {
  const values = Object.entries(context).map(([key, all]) => [key, key.startsWith("route53:") ? all : all[0]]);
  const arn = resource.replace(/\/\*$/, "/new");
  // Use the default key policy, which delegates the decision to IAM.
  const delegateToIam = { Effect: "Allow", Principal: { AWS: `arn:aws:iam::${accountId}:root` }, Action: "kms:*", Resource: "*" };
  const result = await runSimulation(
    {
      identityPolicies: [{ name: "plan", policy }],
      serviceControlPolicies: [],
      resourceControlPolicies: [],
      resourcePolicy: arn.startsWith("arn:aws:kms") ? { Version: "2012-10-17", Statement: [delegateToIam] } : undefined,
      request: {
        principal: `arn:aws:iam::${accountId}:user/meshlab`,
        action,
        resource: { resource: arn, accountId },
        contextVariables: Object.fromEntries(values),
      },
    },
    {},
  );
  return result.resultType === "error" ? result.errors.message : result.overallResult === "Allowed";
}

const rows = [];
for (const policy of policies) rows.push(await Promise.all(requests.map((request) => evaluate(policy, request))));
console.log(JSON.stringify(rows));
