#!/bin/sh
# Boots a copy of this machine with its own systemd, and with a network that leads nowhere. Its changes stay in memory.
# The package of systemd-nspawn would enable the system bus on this machine.
#
#   boot.sh CONTROL_GROUP EMPTY_DIRECTORY PROGRAM
set -eu
group=$1 disk=$2 program=$3
PATH=/usr/sbin:/usr/bin
umask 022

if [ $$ != 1 ]; then
    echo $$ >"$group/cgroup.procs"
    exec unshare --mount --net --uts --ipc --cgroup --pid --fork --kill-child sh "$0" "$@"
fi

ip link set lo up
ip address add 192.0.2.1/32 dev lo

mount -t tmpfs tmpfs "$disk"
cd "$disk"
mkdir changes work root
mount -t overlay -o lowerdir=/,upperdir=changes,workdir=work overlay root
cd root

# This machine's devices, services and databases are hidden.
for directory in dev run tmp etc/systemd/system etc/pointsman etc/postgresql var/lib/postgresql var/lib/mysql; do
    mkdir -p $directory
    mount -t tmpfs -o mode=755 tmpfs $directory
done
chmod 1777 tmp
rm -f etc/fstab etc/machine-id
touch etc/machine-id

for device in full null random tty urandom zero; do
    touch dev/$device
    mount --bind /dev/$device dev/$device
done
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
# Root runs no program that another user can change.
if [ -n "$(find "$program" -user root ! -perm /022)" ]; then
    touch usr/bin/pointsman
    mount --bind -o ro "$program" usr/bin/pointsman
else
    install "$program" usr/bin/pointsman
fi

# Only root can use systemctl without the system bus. The package with its usual settings would enable it too.
cat >etc/test-bus.conf <<END
<busconfig>
  <type>system</type>
  <listen>systemd:</listen>
  <policy context="default">
    <allow user="*"/> <allow own="*"/> <allow send_destination="*"/> <allow receive_sender="*"/>
  </policy>
</busconfig>
END
cat >etc/systemd/system/dbus.socket <<END
[Socket]
ListenStream=/run/dbus/system_bus_socket
END
cat >etc/systemd/system/dbus.service <<END
[Service]
ExecStart=/usr/bin/dbus-daemon --config-file=/etc/test-bus.conf --nofork
END
cat >etc/systemd/system/test.target <<END
[Unit]
Wants=basic.target dbus.socket dbus.service
END
ln -s /dev/null etc/systemd/system/timers.target
ln -s /dev/null etc/systemd/system/systemd-journald-audit.socket

mkdir former
pivot_root . former
umount --lazy former
exec env -i container=test setpriv --bounding-set=-mknod,-sys_boot,-sys_module,-sys_rawio,-sys_time \
    /lib/systemd/systemd --unit=test.target
