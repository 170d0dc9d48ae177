// The server side of WebSockets, as far as the mock needs it: text and binary messages, ping, close.
import { createHash } from "node:crypto";

const GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

function frame(opcode, payload) {
  const size = payload.length;
  const head = size < 126 ? Buffer.from([0x80 | opcode, size]) : Buffer.alloc(size < 65536 ? 4 : 10);
  if (size >= 126) {
    head[0] = 0x80 | opcode;
    head[1] = size < 65536 ? 126 : 127;
    if (size < 65536) head.writeUInt16BE(size, 2);
    else head.writeBigUInt64BE(BigInt(size), 2);
  }
  return Buffer.concat([head, payload]);
}

/** Completes the handshake. Returns `{ send, close, onMessage, onClose, open }`. `send` takes a text or bytes; both arrive as bytes, as from Skep. */
export function accept(request, stream) {
  const key = createHash("sha1").update(request.headers["sec-websocket-key"] + GUID).digest("base64");
  stream.write(`HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ${key}\r\nSec-WebSocket-Protocol: skep\r\n\r\n`);
  const ws = {
    open: true,
    onMessage: () => {},
    onClose: () => {},
    send: (data) => ws.open && stream.write(frame(2, Buffer.from(data))),
    text: (data) => ws.open && stream.write(frame(1, Buffer.from(data))),
    line: (value) => ws.send(`${JSON.stringify(value)}\n`),
    close: (code = 1000) => {
      if (!ws.open) return;
      stream.end(frame(8, Buffer.from([code >> 8, code & 255])));
      ended();
    },
    /** Ends the connection without a word, as if the network had failed. */
    cut: () => stream.destroy(),
  };
  const ended = () => {
    if (!ws.open) return;
    ws.open = false;
    ws.onClose();
  };
  let rest = Buffer.alloc(0);
  stream.on("data", (data) => {
    rest = Buffer.concat([rest, data]);
    for (;;) {
      const message = read(rest);
      if (!message) return;
      rest = rest.subarray(message.size);
      if (message.opcode === 8) ws.close();
      else if (message.opcode === 9) stream.write(frame(10, message.payload));
      else if (message.opcode <= 2) ws.onMessage(message.opcode === 1 ? message.payload.toString() : message.payload);
    }
  });
  stream.on("close", ended);
  stream.on("error", ended);
  return ws;
}

function read(data) {
  if (data.length < 2) return undefined;
  const short = data[1] & 127;
  const head = short === 126 ? 4 : short === 127 ? 10 : 2;
  if (data.length < head + 4) return undefined;
  const length = short === 126 ? data.readUInt16BE(2) : short === 127 ? Number(data.readBigUInt64BE(2)) : short;
  const size = head + 4 + length;
  if (data.length < size) return undefined;
  const mask = data.subarray(head, head + 4);
  const payload = Buffer.from(data.subarray(head + 4, size).map((byte, i) => byte ^ mask[i & 3]));
  return { opcode: data[0] & 15, payload, size };
}
