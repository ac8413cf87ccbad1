// The API without a page: schemathesis makes requests from its description.

import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { gzipSync } from "node:zlib";
import { Server, check, equal, until } from "./harness.mjs";

// Without an end; or all that follows would be refused; or slow on purpose.
const LEFT_OUT = "^(events::events|runtime::archive|people::delete_token|messages::ask)$";
const CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance";

export default async function api() {
  const server = await Server.serve("gust-0");
  try {
    const ask = await server.script();
    await ask("POST", "runtime/actions/enable", {});
    await until("messaging is ready", async () => (await ask("GET", "runtime")).phase === "ready", 60000);
    await ask("PUT", "accounts/default/streams/S", {});
    await ask("PUT", "accounts/default/streams/S/consumers/c", { durable_name: "c" });
    await ask("POST", "accounts/default/publish", { subject: "S", text: "{}", wait_for_ack: true });
    await check("the shell is at most 10 requests and 150 KiB", async () => {
      const read = async (address) => (await fetch(server.site + address)).text();
      const files = ["/", ...[...(await read("/")).matchAll(/<(?:link|script) [^>]*(?:href|src)="(\/[^"]+)"/g)].map((found) => found[1])];
      const size = (await Promise.all(files.map(read))).reduce((sum, text) => sum + gzipSync(text).length, 0);
      console.log(`   ${files.length} requests, ${Math.round(size / 1024)} KiB`);
      equal([files.length > 5, files.length <= 10, size <= 150 * 1024], [true, true, true]);
    });
    await check("no request that schemathesis makes up breaks the server or the description", async () => {
      // Names that are there, so that requests get further than "not found".
      fs.writeFileSync(`${server.directory}/schemathesis.toml`,
        '[parameters]\n"path.a" = "default"\n"path.s" = "S"\n"path.c" = "c"\n"path.u" = "default-client"\n');
      const examples = process.env.API_EXAMPLES;
      const fuzzer = spawn(process.env.SCHEMATHESIS, ["run", `${server.site}/api/v1/openapi.json`,
        "-H", `Authorization: Bearer ${ask.token}`, "--checks", CHECKS, "--exclude-operation-id-regex", LEFT_OUT,
        "--suppress-health-check", "all", "--request-timeout", "60", "--no-color",
        ...(examples ? ["--phases", "coverage,fuzzing", "-n", examples] : ["--phases", "fuzzing", "-n", "5", "--seed", "1"]),
      ], { cwd: server.directory, stdio: ["ignore", "inherit", "inherit"] });
      equal((await once(fuzzer, "exit"))[0], 0, "its exit code");
      equal(server.log().includes("panicked"), false, "a panic");
      await ask("GET", "health");
    });
  } finally {
    await server.stop();
  }
}
