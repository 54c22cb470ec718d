// A TypeScript program that uses the installed package. .ci/clients compiles and runs it. It sends no request.
import {
  connect,
  hasCode,
  MosaikError,
  type Event,
  type Job,
  type Log,
  type MosaikMap,
  type Network,
  type Queue,
} from "mosaik-client";
// @ts-expect-error The package does not export its internal types.
import type { Lane } from "mosaik-client";

const net = connect(["http://127.0.0.1:1", "http://127.0.0.1:2"], { timeout: 1000 });
const queue: Queue = net.queue("mails");

await queue.runPool((job: Job) => job.signal.throwIfAborted(), { workers: 2, signal: AbortSignal.abort() });

export async function typesOnly(): Promise<number | bigint> {
  // @ts-expect-error The declarations reject an unknown option.
  await queue.push("to ann", { prio: 1 });
  const effect: "none" | "applied" | "unknown" = new MosaikError(0, {}).effect;
  return net.lock(effect, (held) => held.token);
}

type Mail = { to: string };

export async function typedQueue(
  untyped: ReturnType<typeof net.queue>,
  instance: InstanceType<typeof Queue>,
): Promise<Queue> {
  const mails = net.queue<Mail>("mails");
  await mails.runPool((job: Job<Mail>) => job.doneAndEnqueue([{ value: job.value }]));
  // @ts-expect-error The value is not a Mail.
  await mails.push({ to: 1 });
  // @ts-expect-error A Mail has no such field.
  await mails.runPool((job) => job.value.from);
  await net
    .log("mails")
    .workers("send")
    .runPool((job: Job<Mail>) => job.value.to);
  await instance.runPool((job) => job.value.anything);
  await untyped.runPool((job) => job.value.anything);
  await net.queue("other").runPool((job) => job.value.anything);
  return mails;
}

export async function typedMapAndLog(
  untyped: ReturnType<typeof net.map>,
  instance: InstanceType<typeof MosaikMap>,
  untypedLog: ReturnType<typeof net.log>,
  kind: string,
): Promise<[MosaikMap, Log]> {
  const drafts: MosaikMap<Mail> = net.map("drafts");
  const sent: Log<Mail> = net.log("sent");
  await drafts.update("ann", (old = { to: "" }) => ({ to: old.to + "ann" }), { signal: AbortSignal.timeout(1000) });
  // @ts-expect-error update has no such option.
  await drafts.update("ann", () => ({ to: "" }), { ttl: 5 });
  // @ts-expect-error The entry may be missing.
  (await drafts.get("ann")).to;
  // @ts-expect-error The value is not a Mail.
  await drafts.put("ann", { to: 1 });
  // @ts-expect-error A Mail has no such field.
  for await (const event of drafts.follow({ availability: true })) event.new?.from;
  // @ts-expect-error The value is not a Mail.
  await sent.append("ann");
  // @ts-expect-error A Mail has no such field.
  await sent.cursor("copy").run((batch) => batch.step(sent, "copy").append(batch[0].value.from));
  await sent.workers("send").runPool((job) => job.step(drafts, "draft").put(job.key, job.value));
  for (const map of [untyped, instance, net.map("other")]) (await map.get("k")).anything;
  for await (const item of untypedLog.tail()) item.value.anything;
  await net.createCollection(kind, "any string is a kind");
  new MosaikError(0, {}).code = kind;
  return [drafts, sent];
}

// Tables need not list every code or kind.
export const messages: Record<MosaikError["code"], string> = { not_found: "There is no such draft." };
export const labels: Record<Event["kind"], string> = { put: "saved" };
export const icons: Record<Parameters<Network["createCollection"]>[0], string> = { map: "M" };

// A mock need not declare the types of its parameters.
export const mock: Pick<Network, "map" | "log"> = {
  map: (name) => net.map(name.toUpperCase()),
  log: (name, options) => net.log(name.toUpperCase(), options),
};

// A handle fits the caller's own interface, and its method can be selected by name.
export const store: { get(key: string): Promise<Mail> } = net.map("drafts");
export const open = (kind: "map" | "log" | "queue") => net[kind]("mails").name;

// A comparison narrows a code or a kind.
export async function narrowing(error: unknown): Promise<"aborted" | "put" | undefined> {
  if (error instanceof MosaikError && error.code === "aborted") return error.code;
  for await (const event of net.map("drafts").follow()) if (event.kind === "put") return event.kind;
}
export const errorClass: typeof MosaikError = class extends MosaikError {};

// An editor suggests the literals of a union. Extract finds no literal in the type string.
"deleted" satisfies Extract<Event<Mail>["kind"], "deleted">;
"not_found" satisfies Extract<Parameters<typeof hasCode>[1], "not_found">;
if (!hasCode(new MosaikError(503, {}), "aborted", "unavailable") || hasCode({ code: "aborted" }, "aborted"))
  throw new Error("hasCode is wrong");

// A method without arguments can be any callback.
export function callbacks(): [(error: Error | null) => unknown, (event: unknown) => unknown, Promise<unknown>] {
  return [queue.pause.bind(queue), queue.resume.bind(queue), queue.pause().then(queue.stats.bind(queue))];
}
