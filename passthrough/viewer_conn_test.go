package passthrough

import (
	"bufio"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// Responses are written in request order. respond returns only once a ready response has been written, so that media
// cannot overtake it.
func TestResponsesKeepOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, addrs := net.Pipe()
		defer addrs.Close()
		v := &proxy.Viewer{Addr: netip.MustParseAddrPort("192.0.2.1:5000")}
		r := &Relay{opts: Options{WriteTimeout: time.Minute}, log: zap.NewNop()}
		c := newViewerConn(r, proxy.NewRTSPConn(near, &wire.Request{}, v, nil, nil), func() {})
		var all []*originTransaction
		for range 3 {
			tx := &originTransaction{conn: c}
			all, c.queue = append(all, tx), append(c.queue, tx)
			c.slots <- struct{}{}
		}
		gone := make(chan int, 3)
		give := func(n int) {
			c.respond(all[n], &wire.Response{Code: 200 + n})
			gone <- n
		}
		give(2) // out of order: queued without blocking
		<-gone
		go give(0) // blocks, because the viewer is not reading
		synctest.Wait()
		go give(1)
		synctest.Wait()
		if len(gone) > 0 {
			t.Errorf("response %d completed before it was read", <-gone)
		}
		in := wire.NewReader(bufio.NewReader(addrs))
		for n := range 3 {
			m, err := in.Next()
			if res, ok := m.(*wire.Response); !ok || res.Code != 200+n {
				t.Errorf("%d: %s, %v", n, fmt.Sprint(m), err)
			}
		}
		<-gone
		<-gone
	})
}
