package cli

import (
	"slices"
	"strings"
	"testing"
)

func TestServiceLinksAreNotUnknownVariables(t *testing.T) {
	environ := []string{"WEIR_LOG_LEVEL=info", "WEIR_ORIGN=x", "WEIR_ADMIN_PORT=9090", "PATH=/bin"}
	for _, service := range []string{"WEIR", "WEIR_ADMIN", "WEIR_EU_1"} {
		for link := range strings.FieldsSeq(`_SERVICE_HOST=10.0.0.1 _SERVICE_PORT=80 _SERVICE_PORT_RTSP_TLS=322
			_PORT=tcp://10.0.0.1:80 _PORT_80_TCP=tcp://10.0.0.1:80 _PORT_80_TCP_PROTO=tcp _PORT_7946_UDP_PORT=7946`) {
			environ = append(environ, service+link)
		}
	}
	want := []string{"WEIR_ORIGN", "WEIR_ADMIN_PORT"}
	if got := NewFlagConfig("weir").UnknownEnvVars(environ); !slices.Equal(got, want) {
		t.Errorf("unknown variables: %q, want %q", got, want)
	}
}
