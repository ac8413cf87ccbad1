// What every suite shares: a server of its own, a browser, and one line for each check.

import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { createRequire } from "node:module";
import net from "node:net";
import os from "node:os";
import path from "node:path";

const require = createRequire(`${process.env.BROWSER_PACKAGES}/`);
const { chromium } = require("playwright-core");
const AXE = fs.readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
const SHOTS = process.env.BROWSER_SHOTS;
/** Longest wait for anything, ms. */
const DEADLINE = 60000;

// Each server is ended with this process, whatever was thrown.
process.setMaxListeners(0);

let failures = 0;
export const failed = () => failures;

/** Runs one check and says how it went. */
export async function check(name, act) {
  try {
    await act();
    console.log(`ok browser: ${name}`);
  } catch (error) {
    failures += 1;
    console.log(`FAIL browser: ${name}: ${String(error.stack ?? error).split("\n").slice(0, 12).join("\n    ")}`);
  }
}

export function equal(found, wanted, what = "value") {
  if (JSON.stringify(found) !== JSON.stringify(wanted)) {
    throw new Error(`${what} is ${JSON.stringify(found)}, not ${JSON.stringify(wanted)}`);
  }
}

/** Asks until the answer is true. */
export async function until(what, ask, limit = DEADLINE) {
  const end = Date.now() + limit;
  for (;;) {
    const answer = await ask();
    if (answer) return answer;
    if (Date.now() > end) throw new Error(`not within ${limit / 1000} s: ${what}`);
    await new Promise((go) => setTimeout(go, 50));
  }
}

const ANY_PORTS = ["-a", "127.0.0.1", "-p", "-1", "-m", "-1"];

/** One server with a store of its own, and its console. */
export class Server {
  /** `users` of the console are set in its configuration, as is `more`; without any, the first set-up waits. */
  static async start(users = "", more = "") {
    const server = new Server();
    server.directory = fs.mkdtempSync(path.join(os.tmpdir(), "browser-"));
    fs.writeFileSync(`${server.directory}/server.conf`, `
      server_name: gust-0
      ${more}
      jetstream { store_dir: "${server.directory}/store", max_file: 10GB, max_mem: 1GB }
      admin { port: -1${users && `, users: [${users}]`} }\n`);
    return server.launch(["-c", `${server.directory}/server.conf`, ...ANY_PORTS]);
  }

  /** A managed node in an empty folder; `flags` may have it join others. */
  static async serve(name, flags = []) {
    const server = new Server();
    server.directory = fs.mkdtempSync(path.join(os.tmpdir(), "browser-"));
    return server.launch(["serve", "--data", `${server.directory}/data`, "--name", name, ...ANY_PORTS,
      "--admin_port", "-1", "--cluster", "nats://127.0.0.1:-1", ...flags]);
  }

  async launch(flags) {
    const log = fs.openSync(`${this.directory}/log`, "a");
    this.process = spawn(process.env.GUST_BINARY, flags, { stdio: ["ignore", log, log] });
    process.once("exit", () => this.process.kill("SIGKILL"));
    this.ended = once(this.process, "exit");
    await until("the console answers", async () => {
      if (this.process.exitCode !== null) throw new Error(`the server ended:\n${this.log().slice(-2000)}`);
      this.site = this.log().match(/onsole at (http:\/\/[^/]+)\//)?.[1];
      return this.site && this.log().includes("Server is ready") && (await fetch(`${this.site}/api/v1/session`).catch(() => null))?.ok;
    });
    return this;
  }

  /** Sets the console up without a browser. Answers with a function for requests, which has the `token` of an admin. */
  async script(name = "checks") {
    const headers = { "if-none-match": "*" };
    const api = async (method, address, body) => {
      const answer = await fetch(`${this.site}/api/v1/${address}`, { method, headers, body: JSON.stringify(body) });
      if (!answer.ok) throw new Error(`${method} ${address}: ${await answer.text()}`);
      headers.cookie ??= answer.headers.get("set-cookie").split(";")[0];
      return answer.json();
    };
    await api("POST", "setup", { token: this.setupLink().split("=")[1], username: "platform", password: "for the checks only" });
    api.token = (await api("POST", "tokens", { name, role: "admin" })).secret;
    headers.authorization = `Bearer ${api.token}`;
    return api;
  }

  get port() {
    return Number(this.log().match(/client connections on \S+:(\d+)/)[1]);
  }

  get monitor() {
    return Number(this.log().match(/monitor on \S+:(\d+)/)[1]);
  }

  log() {
    return fs.readFileSync(`${this.directory}/log`, "utf8");
  }

  /** The link that the log shows for the first set-up. */
  setupLink() {
    return this.log().match(/https?:\/\/\S+#setup=[\w-]+/)?.[0];
  }

  async stop() {
    this.process.kill();
    await this.ended;
    fs.rmSync(this.directory, { recursive: true, force: true });
  }
}

/** As much of a NATS client as the checks need. */
export class Client {
  static async connect(port, options = {}) {
    const client = new Client();
    client.socket = net.connect(port, "127.0.0.1");
    client.inbox = `_INBOX.${Math.random().toString(36).slice(2)}`;
    client.messages = [];
    let rest = "";
    client.socket.on("data", (data) => {
      rest += data.toString("latin1");
      for (let line; (line = rest.match(/^(H?MSG) (\S+) \S+ (?:(\S+) )?(?:(\d+) )?(\d+)\r\n|^.*\r\n/)); ) {
        if (!line[1]) {
          if (line[0].startsWith("PING")) client.socket.write("PONG\r\n");
          rest = rest.slice(line[0].length);
          continue;
        }
        const size = Number(line[5]);
        if (rest.length < line[0].length + size + 2) return;
        const body = rest.slice(line[0].length, line[0].length + size);
        client.messages.push({ subject: line[2], reply: line[3], text: body.slice(Number(line[4] ?? 0)) });
        rest = rest.slice(line[0].length + size + 2);
      }
    });
    await once(client.socket, "connect");
    // One that the server cuts may get a reset; checks look at `destroyed`.
    client.socket.on("error", () => {});
    client.socket.write(`CONNECT ${JSON.stringify({ verbose: false, pedantic: false, headers: true, no_responders: true, lang: "check", version: "1", ...options })}\r\nSUB ${client.inbox}.> 1\r\nPING\r\n`);
    return client;
  }

  publish(subject, text = "", reply = "") {
    this.socket.write(`PUB ${subject} ${reply ? `${reply} ` : ""}${Buffer.byteLength(text)}\r\n${text}\r\n`);
  }

  async request(subject, text = "") {
    const from = this.messages.length;
    this.publish(subject, text, `${this.inbox}.${from}`);
    return until(`an answer to ${subject}`, () => this.messages[from]);
  }

  close() {
    this.socket.destroy();
  }
}

// ── Browser ──

let browser = null;

function openBrowser() {
  return browser ??= chromium.launch({
    executablePath: process.env.BROWSER,
    args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
  });
}

export const closeBrowser = async () => (await browser)?.close();

/** A browser profile; `page()` opens pages whose every complaint fails the check. */
export class Visitor {
  static async arrive(server, { width = 1440, height = 900, dark = false, state } = {}) {
    const visitor = new Visitor();
    visitor.server = server;
    visitor.complaints = [];
    visitor.context = await (await openBrowser()).newContext({
      baseURL: server.site,
      viewport: { width, height },
      colorScheme: dark ? "dark" : "light",
      reducedMotion: "reduce",
      storageState: state,
    });
    visitor.context.setDefaultTimeout(DEADLINE);
    await visitor.context.grantPermissions(["clipboard-read", "clipboard-write"], { origin: server.site });
    return visitor;
  }

  async page(address = "/") {
    const page = await this.context.newPage();
    page.on("console", (message) => {
      if (["error", "warning"].includes(message.type())) this.complaints.push(`${message.text()} ${message.location().url}`);
    });
    page.on("pageerror", (error) => this.complaints.push(error.stack ?? String(error)));
    if (address) await page.goto(address);
    return page;
  }

  /** Logs in without a page. */
  async logIn(username, password) {
    const answer = await this.context.request.post("/api/v1/session", { data: { username, password }, headers: { origin: this.server.site } });
    if (!answer.ok()) throw new Error(`the log-in was answered with ${answer.status()}`);
  }

  /** Fails for what the browser complained of; what fits `expected` was provoked. */
  calm(expected = null) {
    const heard = this.complaints.splice(0).filter((one) => !expected?.test(one));
    if (heard.length) throw new Error(`the browser complains: ${heard.join("\n")}`);
  }

  leave() {
    return this.context.close();
  }
}

/** A picture for those who look, kept as a file. */
export async function shoot(page, name, fullPage = false) {
  fs.mkdirSync(SHOTS, { recursive: true });
  await page.screenshot({ path: `${SHOTS}/${name}.png`, fullPage });
}

const RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"];

/** What people with a keyboard, a screen reader or weak eyes would trip over. */
export async function accessible(page) {
  // Evaluated by the debugger, so the page's content policy stays as strict as it is.
  if (!(await page.evaluate(() => "axe" in globalThis))) await page.evaluate(AXE);
  // What a sticky line half covers while one scrolls is not small for that.
  await page.evaluate(() => document.querySelector(".status")?.style.setProperty("position", "static"));
  const examine = () => page.evaluate(async (rules) => {
    const { violations } = await globalThis.axe.run(document, { runOnly: rules, resultTypes: ["violations"] });
    return violations.map((one) => `${one.id}: ${one.help} (${one.nodes.length}×, ${one.nodes[0].html.slice(0, 160)})`);
  }, RULES);
  // Live data can redraw a page under axe's eyes. A fault of the page is there each time.
  let found = await examine();
  for (let again = 0; found.length && again < 2; again += 1) found = await examine();
  if (found.length) throw new Error(found.join("\n"));
}

const LOOKS = [["dark", "dark", 1440, 900], ["phone", "light", 360, 780], ["light", "light", 1440, 900]];

/** The page in both themes and on a phone: nothing reaches beyond its right edge, and it is accessible. */
export async function inAllLooks(page, name, fullPage = false) {
  await page.getByRole("heading", { level: 1 }).waitFor();
  await until("everything has loaded", async () => !(await page.locator("[aria-busy=true]").count()));
  for (const [look, colorScheme, width, height] of LOOKS) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height });
    await until(`the page fits, ${look}`, () => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth))
      .finally(() => shoot(page, `${look}-${name}`, fullPage));
    await accessible(page).catch((error) => { throw new Error(`${look}: ${error.message}`); });
  }
}
