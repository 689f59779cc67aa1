// The backend of a chat. It appends messages, and signs links. The page reads from wpd itself.
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

import { connect } from "@wpd-io/client";

const {
  WPD_ADDR = "127.0.0.1:7070",
  WPD_TOKEN_FILE = "chat.token",
  LINK_BASE_URL = "http://127.0.0.1:7073", // where browsers reach wpd
  LINK_SECONDS = "900",
  PORT = "8080",
} = process.env;
const messageBytesMax = 4096;

const client = await connect(WPD_ADDR, { tokenFile: WPD_TOKEN_FILE });

type Reply = [status: number, contentType: string, body: string];

const plain = (status: number, body = ""): Reply => [status, "text/plain; charset=utf-8", body];
const file = (name: string) => readFile(new URL(name, import.meta.url), "utf8");
const openRoom = (name: string) => client.createLog(name, { existOk: true });

async function signLink(name: string): Promise<Reply> {
  await openRoom(name);
  return plain(200, await client.link(LINK_BASE_URL, name, { lifetimeMs: Number(LINK_SECONDS) * 1000 }));
}

async function post(name: string, request: IncomingMessage): Promise<Reply> {
  // Another site's page must not post in a user's name.
  if (request.headers["sec-fetch-site"]?.endsWith("-site")) return plain(403, "only the chat's own page may post");
  const bytes = Number(request.headers["content-length"] ?? Infinity);
  if (bytes > messageBytesMax) return plain(413, `want a Content-Length of at most ${messageBytesMax} bytes`);
  const form = new URLSearchParams(await text(request));
  const message = { author: form.get("author"), text: form.get("text") };
  if (!message.author || !message.text) return plain(400, "want an author and a text");
  const room = await openRoom(name);
  await room.append(JSON.stringify(message));
  return plain(204);
}

async function route(request: IncomingMessage): Promise<Reply> {
  const url = new URL(request.url ?? "/", "http://localhost");
  const room = url.searchParams.get("room") ?? "lobby";
  if (!/^[\w-]{1,64}$/.test(room)) return plain(400, "a room's name has 1 to 64 letters, digits, _ and -");
  // A real backend checks here that the user is logged in, and is a member of the room.
  switch (`${request.method ?? ""} ${url.pathname}`) {
    case "GET /":
      return [200, "text/html; charset=utf-8", await file("index.html")];
    case "GET /page.js":
      return [200, "text/javascript", await file("page.js")];
    case "GET /link":
      return signLink(`chat/${room}`);
    case "POST /messages":
      return post(`chat/${room}`, request);
    default:
      return plain(404, "not found");
  }
}

function failure(error: unknown): Reply {
  console.error(error);
  return plain(503, "the chat is not available");
}

const server = createServer((request, response) => {
  void route(request)
    .catch(failure)
    .then(([status, contentType, body]) => {
      response.writeHead(status, { "Content-Type": contentType, "Cache-Control": "no-store" });
      response.end(body);
    });
});
server.listen(Number(PORT), "127.0.0.1", () => {
  console.log(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
});
