// What a screen shows while its requests have no response, or fail.

export function Pending({ error }: { error: string | undefined }) {
  return error ? <div class="empty"><p class="error" role="alert">{error}</p></div> : <div class="empty" aria-busy="true" />;
}

/** Marks a screen that shows an earlier response. */
export function Stale({ error }: { error: string | undefined }) {
  return error ? <p class="notice bad" role="alert">This may be out of date: {error}</p> : null;
}
