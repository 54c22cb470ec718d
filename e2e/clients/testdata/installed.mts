// A TypeScript program that uses the installed package. .ci/clients compiles and runs it. It sends no request.
import { connect, MosaikError, type Job, type Queue } from "mosaik-client";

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
