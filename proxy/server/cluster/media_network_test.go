package cluster

import (
	"net"
	"testing"

	"weir/proxy/proxytest"
)

func TestMediaFallsBackToGossipAddress(t *testing.T) {
	n, media := tlsNode(t, "a", Options{}, 'k'), proxytest.Host()
	proxytest.Must(t, n.SetServices([]Service{{Proto: "rtsp", Host: media, Port: 8554}}))
	self := n.node("a")
	self.Identity = n.self.Identity
	dial := func(protocol string) (host string) {
		if c, err := dialNode(t.Context(), &self, protocol); err == nil {
			defer c.Close()
			host, _, _ = net.SplitHostPort(c.RemoteAddr().String())
		}
		return host
	}
	proxytest.WaitFor(t, "media to use the viewers' address", func() bool { return dial(alpnRTSP) == media })
	proxytest.WaitFor(t, "control to use the gossip address", func() bool { return dial(alpnControl) == "127.0.0.1" })
	proxytest.Must(t, n.transport.media.Close())
	proxytest.WaitFor(t, "media to use the gossip address", func() bool { return dial(alpnRTSP) == "127.0.0.1" })
}
