// A schema registry on loopback, with fixed schemas.

import { once } from "node:events";
import { createServer } from "node:http";

/**
 * The id of a schema is its place in the list, from 1.
 * @param {{ subject: string, schemaType: string, schema: string }[]} schemas
 * @returns {Promise<string>} The URL. The registry ends with this process.
 */
export async function startRegistry(schemas) {
  const server = createServer((request, response) => {
    const found = schemas
      .map((schema, index) => ({ ...schema, id: index + 1 }))
      .find(({ id, subject }) =>
        [`/schemas/ids/${id}`, `/subjects/${subject}/versions/latest`].includes(decodeURIComponent(request.url ?? "")),
      );
    response.writeHead(found ? 200 : 404, { Connection: "close" }).end(JSON.stringify(found ?? { error_code: 40403 }));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
}
