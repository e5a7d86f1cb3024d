package ctl

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/passthrough/origin"
	"weir/proxy/proxytest"
)

func TestAddressesOfOneAgentAreOneOrigin(t *testing.T) {
	got := countOrigins([]origin.OriginStatus{
		{Name: "a:554", Agent: "a", State: "down"}, {Name: "a:80", Agent: "a", State: "up"},
		{Name: "b:554", State: "up"}, {Name: "c:554", Path: "/cam", State: "up"},
	})
	if want := "2 origins, 1 up; 1 source, 1 up"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDrainedOriginDoesNotCountAsUp(t *testing.T) {
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"origins": [
			{"name": "drained", "state": "up", "word": "draining"},
			{"name": "busy", "state": "up", "full": true},
			{"name": "unreported", "state": "up", "word": "silent"}]}`)
	}))
	defer admin.Close()
	var out strings.Builder
	in := cli.CommandInvocation{Args: []string{"-admin", admin.Listener.Addr().String()}, Stdout: &out}
	proxytest.Must(t, OriginsCommand(t.Context(), in))
	if want := "3 origins, 2 up"; !strings.Contains(out.String(), want) {
		t.Errorf("want %q in\n%s", want, &out)
	}
}

func TestDrainTakesNodesAndURLs(t *testing.T) {
	origins := []origin.OriginStatus{
		{Name: "a:554", Agent: "node-a"}, {Name: "a:80", Agent: "node-a"}, {Name: "b:554", Agent: "node-b"},
		{Name: "file:///srv"},
	}
	for target, want := range map[string]string{
		"node-a": "a:554 a:80", "a:554": "a:554", "rtsp://a:554": "a:554", "http://gone:80/": "gone:80",
		"file:///srv": "file:///srv", "unknown": "unknown",
	} {
		if got := strings.Join(originNames(origins, target), " "); got != want {
			t.Errorf("%s stands for %q, want %q", target, got, want)
		}
	}
}

func TestPartialDrainIsShownAsSuch(t *testing.T) {
	for word, want := range map[string]string{"ready": "partly draining", "draining": "draining"} {
		services := []origin.OriginStatus{{Word: "draining"}, {Word: word}}
		if got := nodeState(api.ClusterNode{State: "alive"}, services); got != want {
			t.Errorf("with a second service that is %s: %q, want %q", word, got, want)
		}
	}
}
