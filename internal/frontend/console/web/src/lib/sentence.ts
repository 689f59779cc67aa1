// A node's errors are written for its log: in lower case, and with the causes of gRPC and the system attached.

/** Where such a cause begins. It runs to the end of the text. */
const rawCause =
  /(?:rpc error: code = \w+ desc = |connection error: desc = |transport: |dial tcp |context deadline exceeded|context canceled).*/s;

function inWords(raw: string): string {
  const addr = /dial tcp (\S+?):? /.exec(raw)?.[1];
  if (/connection refused/.test(raw)) return addr ? `nothing listens at ${addr}` : "the connection was refused";
  if (/no such host/.test(raw)) return "the host's name is not known";
  if (/certificate|handshake/.test(raw)) return "the TLS handshake failed";
  if (/deadline|timeout|timed out/i.test(raw)) return "no answer came in time";
  if (/cancel/i.test(raw)) return "the call was cancelled";
  if (/connection|transport|dial tcp|EOF/.test(raw)) return addr ? `${addr} cannot be reached` : "the connection broke";
  return raw.replace(/^rpc error: code = \w+ desc = /, "");
}

/** Turns the text of an error into a sentence. What is one already stays as it is. */
export function sentence(text: string): string {
  const plain = text
    .replace(rawCause, inWords)
    .replace(/^(?:(?:invalid|unavailable): )+/, "")
    .trim();
  // Only a word gets a capital: a name such as n1 or orders/eu must stay as it is.
  return plain.replace(/^[a-z](?=[a-z]*[ :,])/, (first) => first.toUpperCase()) + (/[.!?]$/.test(plain) ? "" : ".");
}
