package origin

import (
	"flag"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/passthrough/report"
	"weir/proxy/proxytest"
)

func TestFolderDoesNotReplaceDiscoveredOrigins(t *testing.T) {
	o := Flags(flag.NewFlagSet("", flag.ContinueOnError))
	o.Origins = []string{"file://" + t.TempDir()}
	b := NewBalancer(*o, prometheus.NewRegistry(), zap.NewNop())
	if err := b.Usable(); err != nil {
		t.Errorf("with only a folder: %v", err)
	}
	b.Discover([]report.DiscoveredOrigin{{URL: "http://127.0.0.1:1", Paths: []string{"/tv"}}})
	if !b.IsLocal("/a.ts") || b.IsLocal("/tv/a.ts") {
		t.Error("the longest prefix does not decide what is local")
	}
	b.Discover(nil)
	if b.Usable() == nil {
		t.Error("the folder keeps the edge ready")
	}
}

// folderWith returns the URL of a folder whose file a.mp4 has the given text.
func folderWith(t *testing.T, text string) string {
	return "file://" + filepath.Dir(proxytest.File(t, "a.mp4", []byte(text)))
}

func wantText(t *testing.T, b *Balancer, request, want string) {
	t.Helper()
	if res, got := exchangeWith(t, b, request); got != want {
		t.Errorf("%s: %d %q, want %q", request, res.StatusCode, got, want)
	}
}

func TestFolderComesBeforeServers(t *testing.T) {
	for _, server := range []string{"http://a", "http://a#backup"} {
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin", server, "-origin", folderWith(t, "backup")+"#backup",
				"-origin", "file://"+t.TempDir(), "-origin", folderWith(t, "first"), "-origin", folderWith(t, "second"))
			defer closeIdle(b)
			servePipes(b, func(_ string, r *http.Request) (string, time.Duration) {
				if filepath.Ext(r.URL.Path) == ".jpg" {
					return "404 Not Found", 0
				}
				return "server", 0
			})
			for i := 0; i < 200 && !t.Failed(); i++ {
				wantText(t, b, fmt.Sprintf("GET /gone%d/a.jpg", i), "404 Not Found")
				wantText(t, b, fmt.Sprintf("GET /film%d/a.mp4", i), "server")
				wantText(t, b, "GET /a.mp4", "first")
			}
			wantText(t, b, "POST /a.mp4", "server")
			wantText(t, b, "GET /", "server")
			b.table.drain(status(b)[3].Name, true, time.Now())
			wantText(t, b, "GET /a.mp4", "second")
		})
	}
}

func TestBackupFolderFollowsNoRefusal(t *testing.T) {
	for response, want := range map[string]string{
		"200 OK": "server", "401 No": "server", "403 No": "server", "403 No\r\nX-Amz-Request-Id: 1": "server",
		"410 Expired": "server", "429 No": "server", "404 No": "folder", "500 No": "folder", "503 No": "folder",
	} {
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, "-origin", folderWith(t, "folder")+"#backup", "-origin", "http://a")
			defer closeIdle(b)
			serveRaw(b, func(_ string, _ *http.Request, c net.Conn) {
				time.Sleep(1500 * time.Millisecond) // longer than the delay of a hedge
				fmt.Fprintf(c, "HTTP/1.1 %s\r\nContent-Length: 6\r\n\r\nserver", response)
			})
			t.Log(response)
			wantText(t, b, "GET /a.mp4?token=1", want)
			wantText(t, b, "GET /b.mp4", "server")
			wantText(t, b, "GET /a.mp4?token=2", want)
		})
	}
}

func TestBackupFolderReplacesHungOrDrainedServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t, "-origin", folderWith(t, "folder")+"#backup", "-origin", "http://a")
		defer closeIdle(b)
		servePipes(b, func(string, *http.Request) (string, time.Duration) { return "server", time.Minute })
		wantText(t, b, "GET /a.mp4", "folder")
		wantText(t, b, "GET /b.mp4", "server")
		b.table.drain("a:80", true, time.Now())
		if d := latency(t, b, "GET", "/a.mp4"); d != 0 {
			t.Errorf("with a drained server, the file took %v", d)
		}
	})
}

func TestBackupFolderBesideServersIsNotStored(t *testing.T) {
	f := func(want bool, args ...string) {
		synctest.Test(t, func(t *testing.T) {
			b := balancer(t, args...)
			defer closeIdle(b)
			servePipes(b, func(string, *http.Request) (string, time.Duration) { return "server", time.Minute })
			for _, isDrained := range []bool{false, true} {
				b.table.drain("a:80", isDrained, time.Now())
				res, text := exchangeWith(t, b, "GET /a.mp4")
				if got := res.Header.Get("Cache-Control"); text != "folder" || (got == "no-store") != want {
					t.Errorf("%v, drained %v: %q with Cache-Control %q", args, isDrained, text, got)
				}
			}
		})
	}
	dir := folderWith(t, "folder")
	f(true, "-origin", dir+"#backup", "-origin", "http://a")
	f(false, "-origin", dir, "-origin", "http://a")
	f(false, "-origin", dir+"#backup")
}
