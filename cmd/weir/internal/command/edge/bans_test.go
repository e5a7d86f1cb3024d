//go:build e2e

package edge

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
)

func TestBansSurviveRestart(t *testing.T) {
	keys := proxytest.File(t, "keys", []byte(strings.Repeat("5a", 32)))
	for _, cluster := range []string{"", "\ncluster.listen: 127.0.0.1:0\ncluster.key-file: " + keys} {
		config := "source-file: " + filepath.Join(t.TempDir(), "sources") + cluster
		n, _ := newReloadableNode(t, config)
		wantResponse(t, callAdmin(n, "PUT", "/api/v1/bans/192.0.2.1", ""), 204, "")
		wantResponse(t, callAdmin(n, "PUT", "/api/v1/bans/2001:db8::/32?for=1h&scope=node", ""), 204, "")
		wantResponse(t, callAdmin(n, "PUT", "/api/v1/bans/192.0.2.2", ""), 204, "")
		wantResponse(t, callAdmin(n, "DELETE", "/api/v1/bans/192.0.2.2", ""), 204, "")
		want := callAdmin(n, "GET", "/api/v1/bans", "").Body.String()
		n, _ = newReloadableNode(t, config)
		wantResponse(t, callAdmin(n, "GET", "/api/v1/bans", ""), 200, `"total":2`)
		wantResponse(t, callAdmin(n, "GET", "/api/v1/bans", ""), 200, want)

		wantResponse(t, callAdmin(n, "DELETE", "/api/v1/bans/192.0.2.1", ""), 204, "")
		wantResponse(t, callAdmin(n, "DELETE", "/admission/bans/2001:db8::/32", ""), 200, "")
		n, _ = newReloadableNode(t, config)
		wantResponse(t, callAdmin(n, "GET", "/api/v1/bans", ""), 200, `"total":0`)
	}
}

func TestBanThatCannotBeStoredIsAnError(t *testing.T) {
	n, _ := newReloadableNode(t, "source-file: "+filepath.Join(t.TempDir(), "missing", "sources"))
	wantResponse(t, callAdmin(n, "PUT", "/api/v1/bans/192.0.2.1", ""), 500, "in effect, but cannot be stored")
}

func TestInvalidBansFileIsAnError(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sources")
	proxytest.Must(t, os.WriteFile(file+".bans", []byte(`{"nonsense": 1}`), 0o600))
	c := NewConfig("weir")
	proxytest.Must(t, c.Parse([]string{
		"-source-file", file, "-rtsp", "127.0.0.1:0", "-http", "", "-admin", "127.0.0.1:0", "-splitter.udp", "",
	}))
	_, err := New(c, zap.NewNop(), zap.NewAtomicLevel())
	if err == nil || !strings.Contains(err.Error(), "sources.bans") {
		t.Errorf("New: %v", err)
	}
}

func TestInvalidBanChangesNothing(t *testing.T) {
	n, _ := newReloadableNode(t, "")
	for _, ban := range []string{"0.0.0.0/0", "::ffff:0.0.0.0/96", "cam.example", "10.0.0.1?for=0s", "10.0.0.1?for=long"} {
		wantResponse(t, callAdmin(n, "PUT", "/api/v1/bans/"+ban, ""), 400, "")
	}
	wantResponse(t, callAdmin(n, "GET", "/api/v1/bans", ""), 200, `"total":0`)
}
