package relay

import (
	"flag"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/passthrough/origin"
	"weir/proxy/proxytest"
)

// inTurn has origins asked in the order in which they are given.
const roundRobin = "-origin.balance=roundrobin"

// balancer is the real way to origins, by its flags.
func balancer(t testing.TB, args ...string) *origin.Balancer {
	t.Helper()
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	o := origin.Flags(fs)
	if err := fs.Parse(args); err != nil {
		t.Fatal(err)
	}
	if o.Timeout == 3*time.Second { // the default
		o.Timeout = proxytest.Patience
	}
	return origin.NewBalancer(*o, prometheus.NewPedanticRegistry(), zap.NewNop())
}

func status(b *origin.Balancer) []origin.OriginStatus { return b.Status().(origin.Status).Origins }
