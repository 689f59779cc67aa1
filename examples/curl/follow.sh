#!/bin/sh
# Creates a stream, appends to it, reads it, and follows it until it is closed.
# Start a server with "wpd dev" first.
set -eu
stream=${WPD_URL:-http://127.0.0.1:7073}/v1/stream/greetings
json='Content-Type: application/json'

curl -fsS -X PUT -H "$json" "$stream"
curl -fsS -H "$json" -d '{"hello":"world"}' "$stream"

# With these three headers, a repeated request is stored once.
for _ in 1 2; do
  curl -fsS --retry 5 -H "$json" -H 'Producer-Id: me' -H 'Producer-Epoch: 0' -H 'Producer-Seq: 0' -d '[1,2]' "$stream"
done
curl -fsS -w '\n' "$stream"

# Follow from the present end, while another request appends a last message and closes.
end=$(curl -fsSI "$stream" | tr -d '\r' | sed -n 's/^Stream-Next-Offset: //p')
curl -fsSN "$stream?offset=$end&live=sse" &
curl -fsS -H "$json" -H 'Stream-Closed: true' -d '"bye"' "$stream"
wait $!
