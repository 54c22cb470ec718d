// Renews the leases of jobs while the response that has claimed them is still arriving.

/** @import { Transport } from "./transport.mjs" */

export const maxBatch = 64; // claims of a request, and also its completions and its renewals
const leadingIDs = /^\s*(?:\{"status":200,"body":)?\{"ids?":\[?("[^"]*"(?:,"[^"]*"(?=[\],]))*)/;

/**
 * Return the onProgress of a request that claims jobs. Only progress causes renewals, so the jobs of a stalled download
 * expire.
 * @param {Transport} transport @param {string} path @param {number} lease
 * @param {() => string[]} [waiting] returns the IDs of further jobs, whose completions wait for the download
 * @returns {(text: string) => void}
 */
export function renewOnProgress(transport, path, lease, waiting = () => []) {
  let renewedAt = 0;
  return (text) => {
    const now = performance.now();
    renewedAt ||= now;
    if (now - renewedAt < lease / 4) return;
    renewedAt = now;
    const ids = [...JSON.parse(`[${leadingIDs.exec(text)?.[1] ?? ""}]`), ...waiting()];
    while (ids.length > 0) {
      const extend = ids.splice(0, maxBatch);
      const target =
        extend.length > 1
          ? { path: path + "/jobs/batch", body: { worker: "download", extend } }
          : { path: `${path}/jobs/${extend[0]}/extend` };
      transport
        .send({ ...target, method: "POST", query: { lease }, delivery: "repeatable", timeout: lease / 2 })
        .catch(() => {}); // Claim.confirm reports a lost job.
    }
  };
}
