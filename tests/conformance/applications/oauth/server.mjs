// A token server on a port of the loopback address, which is the only argument. The subject of a token is its client.

import { OAuth2Server } from "oauth2-mock-server";

const port = Number(process.argv[2]);
const server = new OAuth2Server();
server.issuer.url = `http://127.0.0.1:${port}`;
await server.issuer.keys.generate("RS256");
server.service.on("beforeTokenSigning", (token, request) => {
  const client = atob(request.headers.authorization.split(" ")[1]).split(":")[0];
  token.payload.sub = client;
  token.payload.aud = client === "stranger" ? "another-service" : "kafka";
});
await server.start(port, "127.0.0.1");
