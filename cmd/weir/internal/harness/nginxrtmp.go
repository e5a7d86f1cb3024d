package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"weir/proxy/proxytest"
)

// NginxRTMP returns the command for one nginx process that serves the RTMP application "live" at addr.
func NginxRTMP(t testing.TB, addr string) *exec.Cmd {
	t.Helper()
	const module = "/usr/lib/nginx/modules/ngx_rtmp_module.so"
	proxytest.Slow(t)
	if _, err := os.Stat(module); err != nil {
		proxytest.Missing(t, "nginx-rtmp", "nginx libnginx-mod-rtmp")
	}
	config := proxytest.File(t, "nginx.conf", fmt.Appendf(nil, `load_module %s;
daemon off;
master_process off;
pid nginx.pid;
error_log stderr warn;
events { worker_connections 1024; }
rtmp {
	access_log off;
	server {
		listen %s;
		chunk_size 60000;
		application live { live on; }
	}
}
`, module, addr))
	return exec.Command(FindProgram(t, "nginx", "nginx"), "-e", "stderr", "-p", filepath.Dir(config), "-c", config)
}
