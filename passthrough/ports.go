package passthrough

import (
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"weir/proxy/sys/udp"
)

// portReuseDelay is how long a UDP port pair stays unused after its session ends, so that late packets do not reach the
// next session on those ports.
const portReuseDelay = 10 * time.Second

var errNoPorts = errors.New("no free UDP ports; widen -passthrough.udp")

// A portPool allocates RTP and RTCP port pairs from a range.
type portPool struct {
	first int // lowest port; always even
	count int // number of pairs

	mu         sync.Mutex
	reusableAt map[int]time.Time // keyed by RTP port; the zero time means in use
}

func newPortPool(lo, hi int) *portPool {
	lo += lo % 2
	return &portPool{first: lo, count: (hi - lo + 1) / 2, reusableAt: map[int]time.Time{}}
}

// listen binds a free port pair on the local address that the viewer dialed, so that media is sent from that address.
// The search starts at a random port, which makes spoofing harder.
func (p *portPool) listen(at *net.TCPAddr) (*udp.Pair, error) {
	if p.count == 0 {
		return nil, errNoPorts
	}
	from := rand.IntN(p.count)
	for i := range p.count {
		port := p.first + 2*((from+i)%p.count)
		if !p.reserve(port) {
			continue
		}
		pair, err := udp.Listen(net.UDPAddr{IP: at.IP, Port: port, Zone: at.Zone})
		if err == nil {
			return pair, nil
		}
		p.releaseAt(port, time.Now()) // another process is using the port
	}
	return nil, errNoPorts
}

func (p *portPool) reserve(port int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	until, known := p.reusableAt[port]
	if known && (until.IsZero() || time.Now().Before(until)) {
		return false
	}
	p.reusableAt[port] = time.Time{}
	return true
}

func (p *portPool) releaseAt(port int, until time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reusableAt[port] = until
}

// free closes a pair and makes it available after delay.
func (p *portPool) free(pair *udp.Pair, delay time.Duration) {
	port := pair.Port()
	pair.Close()
	p.releaseAt(port, time.Now().Add(delay))
}

// inUse returns the number of allocated pairs. p may be nil.
func (p *portPool) inUse() (n int) {
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, until := range p.reusableAt {
		if until.IsZero() {
			n++
		}
	}
	return n
}
