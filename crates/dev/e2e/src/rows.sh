# Appends rows to the volumes /a and /b, syncs them like a database, and acknowledges each of them in /journal, which is outside of all hosts.
# With the argument "read", it only records the rows that it finds. TASK and NODE are variables of the service.
trap exit TERM
read -r now _ < /proc/uptime
for volume in a b; do
    cat /$volume/rows > "/journal/$TASK.$volume" 2> /dev/null
done
echo "${1:-write} $TASK $now $NODE" >> /journal/lines
if [ "$1" = read ]; then
    [ "$2" = once ] && exit
    sleep 1000000 &
    wait
fi
# A file that never changes, so that later backups depend on the objects of earlier ones.
for volume in a b; do
    [ -s /$volume/rows ] || seq 20000 > /$volume/constant
done
row=0
while row=$((row + 1)) && echo "$TASK-$row" >> /a/rows && echo "$TASK-$row" >> /b/rows && sync /a/rows /b/rows; do
    read -r now _ < /proc/uptime
    echo "ack $TASK $now $TASK-$row" >> /journal/lines
    sleep 0.2
done
