package origin

import (
	"net"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/udp"
)

// groupLink returns a link to a multicast group. The group is not a configured origin, so it has no health state.
func groupLink(g udp.ListenConfig, w proxy.DialRequest) (*proxy.Link, error) {
	if !w.AnySource {
		return nil, &proxy.Refusal{Reason: proxy.NeedsSplitter, Err: errNotRelayed}
	}
	return &proxy.Link{Conn: nopConn{}, URL: g.URL("udp"), Origin: g.At.String(), Fail: func(error) {}}, nil
}

// hintAtGroups logs, at most once a minute, that a request failed because its multicast group is not in
// -udpxy.
func (b *Balancer) hintAtGroups(path string, detail error) {
	if b.catalog.IsForbiddenGroup(path) && proxy.Refused(detail).Reason == proxy.NoOrigin {
		b.groupHint.Do(func() {
			b.log.Info("requested multicast group is not allowed; add it to -udpxy", zap.String("path", path))
		})
	}
}

// nopConn is the placeholder Conn of a link that has no connection. Only Close may be called.
type nopConn struct{ net.Conn }

// Close implements [net.Conn].
func (nopConn) Close() error { return nil }
