package webrtc

import (
	"net/netip"
	"sync"
	"time"
)

// Limits on offers per offerWindow, whatever admission control allows. Each offer leads to a DTLS handshake, which
// takes about a millisecond of CPU.
const (
	offerWindow = 4 * time.Second
	maxOffers   = 2000
	// fairOffers is what one client may have once half of maxOffers are taken. Until then it has no limit, because a
	// reverse proxy or a NAT may stand for many viewers.
	fairOffers = 16
)

// An offerLimiter bounds the rate of offers, so that no client can take them all. Its zero value is ready for use.
type offerLimiter struct {
	mu       sync.Mutex
	end      time.Time // of the current window
	total    int
	byClient map[netip.Addr]int
}

// take counts an offer and returns 0, or else returns how long the client must wait.
func (l *offerLimiter) take(client netip.Addr, now time.Time) (wait time.Duration) {
	client = hostOf(client)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !now.Before(l.end) {
		l.end, l.total, l.byClient = now.Add(offerWindow), 0, map[netip.Addr]int{}
	}
	if l.total >= maxOffers || l.total >= maxOffers/2 && l.byClient[client] >= fairOffers {
		return l.end.Sub(now)
	}
	l.total++
	l.byClient[client]++
	return 0
}

// hostOf returns the address under which a client is counted. One host usually controls a whole IPv6 /64.
func hostOf(client netip.Addr) netip.Addr {
	if client = client.Unmap(); client.Is6() {
		return netip.PrefixFrom(client, 64).Masked().Addr()
	}
	return client
}
