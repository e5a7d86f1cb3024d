package rtsp

import (
	"context"
	"sync"

	"weir/proxy"
	"weir/proxy/protocol/rtspclient"
)

// observe counts an interleaved packet for the track's receiver reports.
func (t *recordTrack) observe(pkt []byte, isRTCP bool) {
	if isRTCP {
		t.reporter.ObserveRTCP(pkt)
	} else {
		t.reporter.ObserveRTP(pkt)
	}
}

// startReports sends receiver reports (RFC 3550 §6.4.2) until stop is called, which closes the connection. A failed
// write ends only the reports, since some publishers never read their connection.
func (c *recordConn) startReports() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for proxy.Sleep(ctx, rtspclient.ReportInterval) && c.sendReports() == nil {
		}
	})
	return func() {
		cancel()
		c.conn.Close()
		wg.Wait()
	}
}

func (c *recordConn) sendReports() error {
	var interleaved []byte
	for _, t := range c.tracks {
		report := t.reporter.AppendReport(nil)
		if t.ports != nil {
			t.ports.RTCP.WriteToUDPAddrPort(report, *t.reportTo.Load()) //nolint:errcheck // like a lost datagram
		} else {
			interleaved = append(append(interleaved, '$', byte(t.channels[1]), 0, byte(len(report))), report...)
		}
	}
	if len(interleaved) == 0 {
		return nil
	}
	return c.write(interleaved)
}
