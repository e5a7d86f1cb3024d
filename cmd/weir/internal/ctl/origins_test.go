package ctl

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/proxytest"
)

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
