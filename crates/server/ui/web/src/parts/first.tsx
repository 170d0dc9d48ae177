// Shown by all screens that need services, as long as there is none.
import { Copy } from "./copy.tsx";

export function FirstService() {
  return (
    <>
      <h1>No services yet</h1>
      <p>A service runs a container on one or more nodes. Create one with:</p>
      <Copy text="skep service create --name web --replicas 3 --publish 8080:80 nginx" />
    </>
  );
}
