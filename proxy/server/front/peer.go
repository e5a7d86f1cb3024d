package front

import (
	"context"
	"net"
	"sync"

	"go.uber.org/zap"

	"weir/proxy"
)

// peerListener wraps a listener for other edges. It returns nil if l is nil. The cluster has authenticated the
// connections, so admission control does not limit them.
func (f *Front) peerListener(protocol string, l net.Listener) *listener {
	if l == nil {
		return nil
	}
	ln := &listener{
		Listener: l, protocol: protocol, gate: proxy.Open, firstByteTimeout: f.cfg.RequestTimeout,
		idleTimeout: f.cfg.IdleTimeout,
		log:         f.log.With(zap.String("protocol", protocol)),
	}
	ln.register(protocol, f.cfg.Metrics)
	return ln
}

// isPeerConn reports whether c has arrived at the cluster's port. c may be nil.
func (f *Front) isPeerConn(c *conn) bool { return c != nil && (c.l == f.peerHTTP || c.l == f.peerRTSP) }

// servePeers serves other edges until stop is called. HTTP goes on while the viewers drain, because the new owners of
// this edge's objects fill from its cache. Once accepting is done, it takes no new RTSP pulls, and after an upgrade it
// closes its HTTP connections, so that the peers reconnect to the new process.
func (f *Front) servePeers(accepting, serving context.Context) (stop func()) {
	if f.peerHTTP == nil {
		return func() {}
	}
	srv := f.httpServer(serving)
	var wg sync.WaitGroup
	wg.Go(func() { f.acceptRTSP(serving, f.peerRTSP) })
	wg.Go(func() { srv.Serve(f.peerHTTP) }) //nolint:errcheck // it fails only when it is closed
	wg.Go(func() {
		<-accepting.Done()
		f.peerRTSP.Close() //nolint:errcheck // shutting down
		if f.handedOver.Load() {
			srv.Shutdown(serving) //nolint:errcheck // stop closes the rest
		}
	})
	return func() {
		srv.Close() //nolint:errcheck // shutting down
		wg.Wait()
	}
}
