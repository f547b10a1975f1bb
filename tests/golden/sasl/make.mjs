// Writes public keys, and a token that each has signed, with the cryptography of Node.js. Run `node make.mjs` here.
import { constants, generateKeyPairSync, sign } from "node:crypto";
import { writeFileSync } from "node:fs";

const encode = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");
const claims = encode({ sub: "alice", aud: "kafka", iss: "us", iat: 0, exp: 2 ** 33 });
const keys = [];
let tokens = "";
for (const [alg, type, hash, options] of [
  ["RS256", "rsa", "sha256", {}],
  ["PS384", "rsa", "sha384", { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 48 }],
  ["ES256", "ec", "sha256", { dsaEncoding: "ieee-p1363" }],
  ["EdDSA", "ed25519", null, {}],
]) {
  const { publicKey, privateKey } = generateKeyPairSync(type, { modulusLength: 2048, namedCurve: "P-256" });
  keys.push(JSON.stringify({ kid: alg, ...publicKey.export({ format: "jwk" }) }));
  const signed = `${encode({ alg, kid: alg })}.${claims}`;
  tokens += `${signed}.${sign(hash, Buffer.from(signed), { key: privateKey, ...options }).toString("base64url")}\n`;
}
writeFileSync("keys.json", `{"keys":[\n${keys.join(",\n")}\n]}\n`);
writeFileSync("tokens.txt", tokens);
