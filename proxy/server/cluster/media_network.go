package cluster

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"time"

	"go.uber.org/zap"
)

// An edge may gossip on one network and serve viewers on another. Pulls and fills belong on the second, which has the
// bandwidth. Such an edge therefore also accepts TLS from other edges at its viewers' address, on its gossip port.

// mediaDialTimeout is how long an edge tries a peer's media address before its gossip address. A firewall may close the
// port on that network, and both attempts must fit in peerProbeTimeout.
const mediaDialTimeout = 250 * time.Millisecond

// mediaAddr returns the address of the unencrypted viewers' listeners with the given port. It is invalid if they listen
// on the gossip address, or on all addresses.
func (i *Identity) mediaAddr(port uint16) netip.AddrPort {
	var host string
	for _, s := range i.Services {
		if s.Proto == "rtsp" || s.Proto == "http" {
			host = cmp.Or(host, s.Host)
		}
	}
	addr, _ := netip.ParseAddr(host)
	return netip.AddrPortFrom(addr, port)
}

// listenOnMediaNetwork accepts other edges at this edge's media address, if it has one, and announces that.
func (c *Cluster) listenOnMediaNetwork() {
	t := c.transport
	addr := c.self.mediaAddr(t.advertise.Port())
	if !addr.IsValid() || !c.self.has(featureTLS) || t.media != nil {
		return
	}
	if own := t.tcp.Addr().(*net.TCPAddr); !own.IP.IsUnspecified() || own.Port != int(addr.Port()) {
		l, err := c.inherited.Listen(addr.String())
		if err != nil {
			c.log.Warn("pulls and fills from other edges will use the gossip address", zap.Error(err))
			return
		}
		t.media = l
	}
	c.self.features |= featureMediaAddr
}

// dialNode opens the TCP connection for a service of a node.
func dialNode(ctx context.Context, n *Node, protocol string) (net.Conn, error) {
	if n.has(featureMediaAddr) && protocol != alpnControl && protocol != alpnRoster {
		ctx, cancel := context.WithTimeout(ctx, mediaDialTimeout+n.contact.roundTrip())
		defer cancel()
		if conn, err := dialPeer(ctx, "tcp", n.mediaAddr(n.Gossip.Port()).String()); err == nil {
			return conn, nil
		}
	}
	began := time.Now()
	conn, err := dialPeer(ctx, "tcp", n.Gossip.String())
	if err == nil && n.contact.roundTrip() == 0 { // the first probe needs an estimate before its handshake has ended
		n.contact.observeRoundTrip(began)
	}
	return conn, err
}
