// A host name as a link to its site.

/** `address` is a host name with an optional path. Wildcards and anything else that is not a plain host name stay text. */
export function HostLink({ address, plain }: { address: string; plain?: boolean }) {
  if (!/^[a-z0-9.-]+(\/[\w./~%-]*)?$/i.test(address)) return <>{address}</>;
  return <a href={`${plain ? "http" : "https"}://${address}`} target="_blank" rel="noreferrer">{address}</a>;
}
