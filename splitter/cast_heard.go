package splitter

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"weir/proxy/rtp"
)

const (
	// reporting is for how long a receiver counts that has reported: many share five seconds (RFC 3550 §6.3.1).
	reporting = 30 * time.Second
	// maxHeard bounds how many receivers are told apart.
	maxHeard = 10000
)

// senderReport is the type of a report of who sends, such as another edge.
const senderReport = 200

// hear takes what somebody has sent to the group: members report there. Players of one machine are told apart by
// nothing. So it is not the word of those whose connection has gone while there are others: they would never end.
func (c *cast) hear(from netip.AddrPort, pkt []byte) {
	c.mu.Lock()
	if c.out == nil || len(pkt) > 1 && pkt[1] == senderReport || from == c.out.RTP.LocalAddr().(*net.UDPAddr).AddrPort() {
		c.mu.Unlock()
		return
	}
	if _, is := c.heard[from]; rtp.IsRTCP(pkt) && (is || len(c.heard) < maxHeard) {
		c.heard[from] = time.Now()
	}
	var speak []*session
	for s, plays := range c.members { // who is being set up has no ears yet
		if plays && s.conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap() == from.Addr() {
			speak = append(speak, s)
		}
	}
	c.mu.Unlock()
	connected := slices.ContainsFunc(speak, func(s *session) bool { return s.of.Connected() })
	for _, s := range speak {
		if s.of.Connected() || !connected {
			s.of.ReceiveRTCP(pkt)
		}
	}
}

// GroupStatus is the multicast of a feed in FeedStatus.
type GroupStatus struct {
	Address  string `json:"address"`  // of the first track
	TTL      int    `json:"ttl"`      // how far it goes
	Viewers  int    `json:"viewers"`  // who came by RTSP
	Reported int    `json:"reported"` // receivers that said within 30 s how they hear it. Others cannot be counted
}

// status is nil while nobody is there.
func (c *cast) status() *GroupStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.out == nil {
		return nil
	}
	st := &GroupStatus{Address: fmt.Sprintf("%s:%d", c.addr, c.sends.to[0].rtp.Port), TTL: c.feed.s.casting.way.TTL, Viewers: len(c.members)}
	machines := map[netip.Addr]int{} // each reports from a port for each track
	for a, at := range c.heard {
		if time.Since(at) > reporting {
			delete(c.heard, a)
			continue
		}
		machines[a.Addr()]++
	}
	st.Reported = len(machines)
	return st
}
