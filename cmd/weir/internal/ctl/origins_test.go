package ctl

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"weir/cmd/weir/internal/cli"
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
