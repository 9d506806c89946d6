# Sends bursts to closed ports. Each argument is PROTOCOL/ADDRESS/PORT/COUNT/PAYLOAD_BYTES.
# It prints a line for each: the argument, and how often each message occurred.

# Each packet needs a new socket, since an ICMP error makes the next write to the old one fail.
# Only dd writes a large datagram in one piece.
send='for ((i = 0; i < $4; i++)); do
  echo attempt
  case $1/$5 in
    tcp/*) true <"/dev/tcp/$2/$3" && echo connected && break ;;
    udp/0) echo >"/dev/udp/$2/$3" && echo sent ;;
    *) dd if=/dev/zero bs="$5" count=1 status=none >"/dev/udp/$2/$3" && echo sent ;;
  esac
done'

report() {
  seconds=2
  [ "$2" = udp ] && seconds=10
  messages=$(timeout $seconds bash -c "$send" bash "${@:2}" 2>&1 | sort | uniq -c)
  # The last datagrams need time to arrive, and so does a router's message about its MTU.
  [ "$2" = udp ] && sleep 0.1 && messages+=$'\n'$(ip route get "$3" 2>/dev/null)
  echo "$1 ${messages//$'\n'/;}"
}

PATH=$PATH:/usr/sbin:/sbin
started=0
for burst; do
  report "$burst" ${burst//\// } &
  ((++started % 50)) || wait
done
wait
