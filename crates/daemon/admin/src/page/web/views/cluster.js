// One cluster: its writer, its groups of servers, and what each server reports.

import { facts, heading, link, panel, quiet, table } from "../parts/layout.js";
import { problemPanel } from "../parts/problems.js";
import { describeStanding, ofCluster, ofGroup, ofProtection, state } from "../parts/states.js";
import { plain, prose, span } from "../parts/text.js";

/** @param {ClusterItem} item */
export function cluster({ cluster, protection, problems, groups }) {
  const details = facts([
    ["Writer last seen in", cluster.writer && link("regions", cluster.writer)],
    ["Protection", protection && [state(ofProtection(protection.protected)), " ", quiet(prose(protection.why))]],
  ]);
  return [
    heading(
      "Clusters",
      cluster.name,
      ofCluster(cluster),
      `${cluster.kind}; ${cluster.reached} of ${cluster.voters} ${cluster.has_one_writer ? "servers" : "voters"} answer.`,
    ),
    problemPanel(problems),
    (protection || cluster.writer) && panel("Database", null, details),
    groups.map(groupPanel),
  ];
}

/** @param {ClusterItem["groups"][number]} item */
function groupPanel({ severity, group }) {
  const { evidence, proof } = group;
  const hasOneWriter = group.has_one_writer ?? false;
  const isMeasured = evidence && group.standing !== "unknown" && group.standing !== "unreachable";
  /** @type {[string, Child][]} */
  const regions = group.regions.map(([region, standing, why]) => [
    region,
    [`${describeStanding(standing, hasOneWriter)}: `, prose(why)],
  ]);
  const details = facts([
    ["Reason", prose(group.reason)],
    [hasOneWriter ? "Writer" : "Leader", evidence?.leader],
    ["Voters to spare", !hasOneWriter && isMeasured && `${Math.max(0, evidence.margin)}`],
    [hasOneWriter ? "Heartbeat" : "Quorum probe", proof && [plain(proof.result), proof.reason && `: ${proof.reason}`]],
    ...regions,
  ]);
  const title = state(ofGroup(severity, group.standing, hasOneWriter));
  return panel(group.name, title, details, evidence?.told && serverTable(evidence.told));
}

/** @param {Voter[]} voters */
const serverTable = (voters) =>
  table(voters, [
    ["Server", (voter) => voter.voter, "name"],
    ["Reports", (voter) => plain(voter.says), "short"],
    [
      "Last answer",
      ({ answered_ago }) => (answered_ago === null ? "never" : `${span(answered_ago * 1000)} ago`),
      "short quiet",
    ],
    ["Details", (voter) => voter.words, "long quiet"],
  ]);
