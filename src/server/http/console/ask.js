// Sends requests to the node, in the name of the user who has logged in. The password stays in this page.

// A node gives up on its replicas after five seconds, and its reason should still arrive.
const PATIENCE_MS = 5500;

export const utf8 = (text) => [...new TextEncoder().encode(text)];

let headers = {};

export function logIn(user, password) {
  headers = { authorization: `Basic ${btoa(String.fromCharCode(...utf8(`${user || 'default'}:${password}`)))}` };
}

export const hasLoggedIn = () => 'authorization' in headers;

// Gives the status and the document of the answer, or null if the node does not answer.
export async function ask(path) {
  try {
    const response = await fetch(path, { headers, signal: AbortSignal.timeout(PATIENCE_MS) });
    return { code: response.status, body: await response.json() };
  } catch {
    return null;
  }
}
