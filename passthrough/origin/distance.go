package origin

import (
	"context"
	"crypto/tls"
	"math"
	"net"
	"time"

	"weir/passthrough/internal/httpclient"
)

// minDistance is the connect time from which an origin counts as distant. Closer ones would gain less from spare
// connections and split slices than those cost.
const minDistance = 10 * time.Millisecond

// minSplitLimit is the lowest max that has room for the second requests of split slices.
const minSplitLimit = 32

// noteConnectTime records how long a successful dial of an HTTP origin took. The shortest one is the round-trip time.
func (d *dialer) noteConnectTime(o *origin, elapsed time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.connectTime == 0 || elapsed < o.connectTime {
		o.connectTime = max(elapsed, 1)
	}
	was := o.isSlow
	o.isSlow = o.isDistant() && (o.Max == 0 || o.Max >= minSplitLimit)
	switch {
	case o.isSlow && !was:
		d.uplink.AddDistant(1)
	case was && !o.isSlow:
		d.uplink.AddDistant(-1)
	}
	if o.isDistant() {
		dial := func(ctx context.Context) (net.Conn, error) { return d.dialSpare(ctx, o) }
		o.http.KeepReady(httpclient.Spares{Limit: o.spareLimit, Dial: dial})
	}
}

// isDistant needs o.mu.
func (o *origin) isDistant() bool { return o.connectTime >= minDistance && o.Source == "" }

// spareLimit is httpclient.Spares.Limit. Within an agent's capacity, an idle connection would take the place of another
// edge's viewer.
func (o *origin) spareLimit() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case !o.isDistant(), !o.isUsable(), o.isLeaving, o.isRefusing(time.Now()), o.agent.capacity > 0:
		return 0
	case o.Max > 0:
		return o.Max - len(o.links) - 1 // a probe needs one
	}
	return math.MaxInt32
}

func (d *dialer) dialSpare(ctx context.Context, o *origin) (net.Conn, error) {
	bounded, cancel := context.WithTimeout(ctx, d.opts.Timeout)
	defer cancel()
	c, err := d.open(bounded, o)
	if err != nil {
		return nil, err
	}
	return d.handshake(ctx, o, c)
}

// resumingTLS is TLSConfig for connections that carry media. Probes make a full handshake, which shows the current
// certificate.
func (o *origin) resumingTLS() *tls.Config {
	cfg := o.TLSConfig()
	if cfg != nil {
		cfg.ClientSessionCache = o.tlsSessions
	}
	return cfg
}
