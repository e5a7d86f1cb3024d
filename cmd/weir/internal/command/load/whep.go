package load

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"sync"
	"time"

	"weir/cmd/weir/internal/command/load/rtcclient"
	"weir/proxy/format/dtlssrtp"
	"weir/proxy/format/rtp"
)

// A whepClient is a simulated WebRTC viewer. It decrypts each packet, and requests no retransmissions.
type whepClient struct {
	o     rtcclient.Options
	start time.Time

	mu      sync.Mutex
	seen    clientStats
	bytes   uint64
	last    time.Time         // of the last RTP packet
	nextSeq map[uint32]uint16 // by SSRC
}

func newWHEPClient(url, network string, tlsConfig *tls.Config) *whepClient {
	c := &whepClient{nextSeq: map[uint32]uint16{}}
	c.o = rtcclient.Options{
		URL: url, Network: network, Header: http.Header{"User-Agent": {userAgent}}, OnPacket: c.count,
		HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}},
	}
	return c
}

// watch implements client.
func (c *whepClient) watch(ctx context.Context) error {
	c.start = time.Now()
	opening, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	session, err := rtcclient.Offer(opening, c.o)
	if err != nil {
		return err
	}
	defer session.Close()
	c.mu.Lock()
	c.seen.milestones[milestoneResponse] = time.Since(c.start)
	c.mu.Unlock()
	if err := session.Connect(opening); err != nil {
		return err
	}
	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-session.Context().Done():
			return context.Cause(session.Context())
		case <-tick:
			if c.isSilent() {
				return errors.New("no media arrives")
			}
			session.Write([]byte{0x80, 201, 0, 1, 0, 0, 0, 1}) // an empty receiver report, for the server's workload
		}
	}
}

func (c *whepClient) isSilent() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.start) > requestTimeout && time.Since(c.last) > requestTimeout
}

func (c *whepClient) count(_, pkt []byte) {
	if dtlssrtp.KindOf(pkt) != dtlssrtp.RTP {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last, c.bytes = time.Now(), c.bytes+uint64(len(pkt))
	reached := &c.seen.milestones
	if c.seen.packets++; c.seen.packets == 1 {
		reached[milestoneFirstData] = c.last.Sub(c.start)
	}
	if reached[milestonePlayable] == 0 && rtp.CodecOf(rtcclient.Encodings[pkt[1]&0x7f]).IsKey(rtp.Payload(pkt)) {
		reached[milestonePlayable] = c.last.Sub(c.start)
	}
	next, isKnown := c.nextSeq[rtp.SSRC(pkt)]
	switch gap := int16(rtp.Seq(pkt) - next); {
	case isKnown && gap < 0:
		c.seen.reordered, c.seen.lost = c.seen.reordered+1, max(c.seen.lost, 1)-1
		return
	case isKnown:
		c.seen.lost += uint64(gap)
	}
	c.nextSeq[rtp.SSRC(pkt)] = rtp.Seq(pkt) + 1
}

// progress implements client.
func (c *whepClient) progress() (opened bool, bytes uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.seen.milestones[milestoneResponse] > 0, c.bytes
}

// stats implements client.
func (c *whepClient) stats() clientStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.seen
}
