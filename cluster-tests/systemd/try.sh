#!/bin/bash
# Runs inside the systemd that run.sh boots.
set -euo pipefail

trap 'echo "line $LINENO: failed"; systemctl status carillon --no-pager || true; journalctl --unit carillon --no-pager | tail -40' ERR

property() { systemctl show --property "$1" --value carillon; }
until_so() { for _ in {1..100}; do "$@" && return; sleep 0.1; done; echo "not within ten seconds: $*"; false; }

if [[ -f /carillon.deb ]]; then
  dpkg --no-triggers --install /carillon.deb
  [[ $(property ActiveState) == inactive ]]
fi

# systemd considers the service started when the node has notified it.
systemctl start carillon
carillon status | grep '^condition *serving' > /dev/null
pid=$(property MainPID)
[[ $(stat --format %u "/proc/$pid") != 0 ]]
grep -q '^CapEff:\s0*$' "/proc/$pid/status"
[[ -d /var/lib/private/carillon/data ]]

# The secrets are files of root: systemd makes them readable for the service only.
mkdir /etc/systemd/system/carillon.service.d
printf '[Service]\nLoadCredential=password:/etc/carillon/password\n' > /etc/systemd/system/carillon.service.d/password.conf
(umask 077 && printf 'a-good-one' > /etc/carillon/password)
echo 'password-file = "/run/credentials/carillon.service/password"' >> /etc/carillon/carillon.toml
systemctl daemon-reload
systemctl restart carillon
CARILLON_PASSWORD=a-good-one carillon pub channel message | grep '^0$' > /dev/null
[[ $(CARILLON_PASSWORD=wrong carillon pub channel message 2>&1 || true) == *WRONGPASS* ]]

# The sidecar serves without privileges, and ends by itself at a stop.
printf 'to = ["127.0.0.1:6379"]\nclient-addr = "127.0.0.1:6380"\n' > /etc/carillon/sidecar.toml
systemctl start carillon-sidecar
CARILLON_PASSWORD=a-good-one carillon pub --server 127.0.0.1:6380 channel message | grep '^0$' > /dev/null
systemctl stop carillon-sidecar
[[ $(systemctl show --property Result --value carillon-sidecar) == success ]]

# Reloads its files.
echo 'client-idle-s = 600' >> /etc/carillon/carillon.toml
systemctl reload carillon
is_read() { journalctl --unit carillon --no-pager | grep 'client-idle-s.*600' > /dev/null; }
until_so is_read

# After a crash it is restarted, with its data.
pid=$(property MainPID)
systemctl kill --signal KILL carillon
is_back() { [[ $(property NRestarts) == 1 && $(property ActiveState) == active && $(property MainPID) != "$pid" ]]; }
until_so is_back

# A stop drains the clients and counts as a success.
systemctl stop carillon
[[ $(property Result) == success ]]
[[ $(property ExecMainStatus) == 0 ]]

# It is restarted until its address exists. By default systemd gives up after five starts.
late=/etc/systemd/system/carillon.service.d/late.conf
printf '[Service]\nEnvironment=CARILLON_CLIENT_ADDR=192.0.2.7:6379\nRestartSec=100ms\nRestartMaxDelaySec=200ms\n' > "$late"
systemctl daemon-reload
systemctl start --no-block carillon
has_failed_often() { (($(property NRestarts) > 7)); }
until_so has_failed_often
ip address add 192.0.2.7/32 dev lo
until_so systemctl is-active --quiet carillon
systemctl stop carillon
rm "$late"
systemctl daemon-reload

# After an error that a restart cannot fix, it is not restarted.
echo 'no-such-setting = 1' >> /etc/carillon/carillon.toml
if systemctl start carillon; then false; fi
[[ $(property ExecMainStatus) == 64 && $(property NRestarts) == 0 ]]
sleep 2
[[ $(property ActiveState) == failed ]]

# An upgrade leaves the node running. A removal stops it and keeps its data.
if [[ -f /carillon.deb ]]; then
  sed -i '/^no-such-setting/d' /etc/carillon/carillon.toml
  systemctl enable --now carillon
  pid=$(property MainPID)
  dpkg --no-triggers --install /carillon.deb
  [[ $(property MainPID) == "$pid" ]]
  grep -q '^client-idle-s = 600' /etc/carillon/carillon.toml
  dpkg --no-triggers --purge carillon
  [[ ! -e /proc/$pid && ! -L /etc/systemd/system/multi-user.target.wants/carillon.service && -d /var/lib/private/carillon/data ]]
fi
echo 'the unit: all is well'
