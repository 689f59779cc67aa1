// The token lasts as long as the browser's tab. It is never part of a URL or a cookie.

const key = "wpd-token";

export function storedToken(): string {
  return sessionStorage.getItem(key) ?? "";
}

/** An empty token signs out. */
export function storeToken(token: string): void {
  if (token) sessionStorage.setItem(key, token);
  else sessionStorage.removeItem(key);
}
