package harness

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// OtherCache returns the command that runs nginx or Varnish in front of the origin URL. It skips the test if that
// server is not installed.
func OtherCache(t testing.TB, name, addr, origin string, flags []string) *exec.Cmd {
	t.Helper()
	switch name {
	case "nginx":
		return NginxCache(t, addr, NginxOptions{
			Origin: origin, Dir: flagValue(flags, "-cache.dir", t.TempDir()), NoPush: "on",
		})
	case "varnish":
		return VarnishCache(t, addr, origin)
	}
	t.Fatalf("-cache %s: must be weir, nginx or varnish", name)
	return nil
}

// NginxOptions configures the nginx that NginxCache runs.
type NginxOptions struct {
	Origin string // URL
	Dir    string // cache directory
	// NoPush is the value of tcp_nopush, which is "on" in Debian's configuration. On loopback with nginx 1.22, that
	// makes small responses 20% cheaper and 200 KB responses 67% more expensive.
	NoPush string
}

// NginxCache returns the command for nginx tuned as a media cache, with sendfile, open_file_cache and keep-alive. It
// runs as a single process, which is easy to kill and costs no more per request than a worker (11 and 12 µs at 2 KB).
func NginxCache(t testing.TB, addr string, o NginxOptions) *exec.Cmd {
	t.Helper()
	program := FindProgram(t, "nginx", "nginx")
	run := t.TempDir()
	config := filepath.Join(run, "nginx.conf")
	text := fmt.Sprintf(`daemon off;
master_process off;
user root;
pid %[1]s/pid;
error_log stderr error;
events { worker_connections 4096; }
http {
	access_log off;
	sendfile on;
	tcp_nopush %[5]s;
	keepalive_timeout 60s;
	keepalive_requests 100000000;
	open_file_cache max=10000 inactive=60s;
	open_file_cache_valid 60s;
	default_type application/octet-stream;
	client_body_temp_path %[1]s/body;
	proxy_temp_path %[1]s/proxy;
	fastcgi_temp_path %[1]s/fastcgi;
	uwsgi_temp_path %[1]s/uwsgi;
	scgi_temp_path %[1]s/scgi;
	proxy_cache_path %[2]s levels=1:2 keys_zone=media:32m max_size=20g inactive=1d use_temp_path=off;
	server {
		listen %[3]s backlog=4096;
		location / {
			proxy_pass %[4]s;
			proxy_http_version 1.1;
			proxy_set_header Connection "";
			proxy_cache media;
			proxy_cache_lock on;
		}
	}
}
`, run, o.Dir, addr, o.Origin, o.NoPush)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return exec.Command(program, "-p", run, "-c", config)
}

// VarnishCache returns the command for Varnish with its default VCL. The manager process stops its child when it exits.
func VarnishCache(t testing.TB, addr, origin string) *exec.Cmd {
	t.Helper()
	program := FindProgram(t, "varnishd", "varnish")
	FindProgram(t, "gcc", "gcc") // Varnish compiles its VCL
	return exec.Command(program, "-F", "-n", t.TempDir(), "-j", "none", "-a", addr, "-b",
		strings.TrimPrefix(origin, "http://"),
		"-s", "malloc,512m", "-T", "none")
}

// FindProgram returns the path of a program, which the named Debian package provides.
func FindProgram(t testing.TB, name, debian string) string {
	t.Helper()
	for _, path := range []string{name, "/usr/sbin/" + name} {
		if found, err := exec.LookPath(path); err == nil {
			return found
		}
	}
	proxytest.Missing(t, name, debian)
	return ""
}

// flagValue returns the value of a Weir flag in flags, or otherwise if it is absent.
func flagValue(flags []string, name, otherwise string) string {
	if i := slices.Index(flags, name); i >= 0 {
		return cmp.Or(flags[i+1], otherwise)
	}
	return otherwise
}
