#!/bin/bash
# Runs inside the systemd that run.sh boots: a server that need.sh installs neither runs nor is enabled.
set -euo pipefail
trap 'echo "packages.sh, line $LINENO: failed"' ERR
[[ $(systemd-detect-virt --container) == systemd-nspawn ]]

# Images of containers forbid services with this file. The package below needs no source.
rm -rf /usr/sbin/policy-rc.d /etc/apt/sources.list /etc/apt/sources.list.d/*

mkdir -p /run/package/{DEBIAN,etc/init.d,usr/lib/systemd/system}
cd /run/package
printf '%s\n' 'Package: some-server' 'Version: 1' 'Architecture: all' 'Maintainer: nobody' 'Description: a server' > DEBIAN/control
printf '%s\n' '[Unit]' 'DefaultDependencies=no' '[Service]' 'ExecStart=/bin/sleep infinity' '[Install]' 'WantedBy=multi-user.target' \
  > usr/lib/systemd/system/some-server.service
printf '%s\n' '#!/bin/sh' '### BEGIN INIT INFO' '# Provides: some-server' '# Required-Start:' '# Required-Stop:' \
  '# Default-Start: 2 3 4 5' '# Default-Stop: 0 1 6' '### END INIT INFO' > etc/init.d/some-server
# What debhelper writes for redis-server and prometheus.
cat > DEBIAN/postinst << 'END'
#!/bin/sh
set -e
update-rc.d some-server defaults
invoke-rc.d --skip-systemd-native some-server start
if deb-systemd-helper --quiet was-enabled some-server.service; then
  deb-systemd-helper enable some-server.service
else
  deb-systemd-helper update-state some-server.service
fi
systemctl --system daemon-reload
deb-systemd-invoke start some-server.service
END
chmod 755 DEBIAN/postinst etc/init.d/some-server
dpkg-deb --build . /run/some-server.deb

is_off() {
  [[ $(systemctl show --property ActiveState,UnitFileState --value some-server | xargs) == 'inactive disabled' ]] &&
    ! compgen -G '/etc/rc?.d/S*some-server'
}

# shellcheck source=cluster-tests/need.sh
. /usr/local/lib/need.sh
need some-server=/run/some-server.deb
is_off
# As in a later upgrade by the administrator.
dpkg --install /run/some-server.deb
is_off
