#!/usr/bin/env bash
# enter.sh COMMAND…: runs the command in new namespaces, where a kubelet can change nothing of the machine. All that it starts ends with it.
set -euo pipefail

if [ $$ -ne 1 ]; then
    exec unshare --net --mount --uts --ipc --pid --fork --mount-proc --kill-child "${BASH_SOURCE[0]}" "$@"
fi

for folder in /run /var/lib /var/log; do
    mount -t tmpfs -o mode=755 tmpfs "$folder"
done
findmnt --list --noheadings --output TARGET --submounts /sys | while read -r target; do
    mount -o remount,bind,ro "$target"
done
# Only the settings of the network belong to the namespace.
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
# The kubelet insists on these values. It reads them from plain files, and the kernel keeps its own.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp --tmpdir=/run)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --make-rshared /

hostname node
ip link set lo up
# The pods' network, which leads nowhere else. control.py has the same addresses.
ip link add pods address 02:00:00:00:00:01 type bridge
ip address add 10.244.0.1/24 dev pods
ip link set pods up
ip route add 10.96.0.0/24 dev pods
echo 1 >/proc/sys/net/ipv4/ip_forward

# Not by exec: the first process must collect the orphans of containerd.
"$@" &
wait $!
