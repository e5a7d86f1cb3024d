package admission

import (
	"context"
	"crypto/md5"
	"flag"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/admission/internal/shed"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/roster"
)

// newTestGate returns a Gate configured with flags such as "-admission.max-viewers=2".
func newTestGate(t testing.TB, flags ...string) *Gate {
	t.Helper()
	return newGateWithRoster(t, nil, flags...)
}

func newGateWithRoster(t testing.TB, r *roster.Roster, flags ...string) *Gate {
	t.Helper()
	fs := flag.NewFlagSet("gate", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	o := Flags(fs)
	if err := fs.Parse(flags); err != nil {
		t.Fatal(err)
	}
	g, err := New(Config{
		Options: *o, Peers: proxy.Alone, Roster: r, Metrics: prometheus.NewRegistry(), Log: zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	// ignore the load of the test machine
	g.shedder.Measure = func(time.Time) shed.Utilization { return shed.Utilization{} }
	g.shedder.MeasureCPU = func(time.Time) shed.CPUSample { return shed.CPUSample{} }
	return g
}

// admit calls Check and then Admit, as a listener and a mode do.
func (g *Gate) admit(v *proxy.Viewer) (proxy.Ticket, error) {
	if err := g.Check(context.Background(), v); err != nil {
		return nil, err
	}
	return g.Admit(context.Background(), v)
}

// userLine returns an htdigest line for the users file.
func userLine(name, password string) string {
	return fmt.Sprintf("%s:Weir:%x\n", name, md5.Sum([]byte(name+":Weir:"+password)))
}

// keysText is the content of a signing key file for tests.
var keysText = []byte("k1 a1b2a1b2a1b2a1b2a1b2a1b2a1b2a1b2\n")

func TestMain(m *testing.M) { proxytest.Main(m) }
