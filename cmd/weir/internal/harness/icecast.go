package harness

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// IcecastPassword is the source password in IcecastConfig.
const IcecastPassword = "on the air"

// IcecastConfig writes the configuration of an icecast2 that drops its privileges, and returns the file's name.
func IcecastConfig(t testing.TB, addr string) (name string) {
	host, port, _ := net.SplitHostPort(addr)
	dir, err := os.MkdirTemp("", "icecast")
	proxytest.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	proxytest.Must(t, os.Chmod(dir, 0o777)) //nolint:gosec // icecast2 writes its logs here as an unprivileged user
	name = filepath.Join(dir, "icecast.xml")
	proxytest.Must(t, os.WriteFile(name,
		[]byte(strings.NewReplacer("HOST", host, "PORT", port, "DIR", dir, "PASSWORD", IcecastPassword).Replace(
			`<icecast><hostname>HOST</hostname><limits><clients>2000</clients><sources>8</sources></limits>
		<authentication><source-password>PASSWORD</source-password>
		<admin-user>admin</admin-user><admin-password>PASSWORD</admin-password></authentication>
		<listen-socket><port>PORT</port><bind-address>HOST</bind-address></listen-socket>
		<paths><logdir>DIR</logdir><webroot>/usr/share/icecast2/web</webroot>
		<adminroot>/usr/share/icecast2/admin</adminroot></paths>
		<logging><accesslog>access.log</accesslog><errorlog>error.log</errorlog><loglevel>1</loglevel></logging>
		<security><chroot>0</chroot><changeowner><user>nobody</user><group>nogroup</group></changeowner></security>
		</icecast>`)), 0o644)) //nolint:gosec // icecast2 reads it as an unprivileged user
	return name
}
