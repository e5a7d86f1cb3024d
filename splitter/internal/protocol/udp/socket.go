package udp

import (
	"net"
	"net/netip"
	"slices"
	"sync"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sys/udp"
)

// maxDatagram is the size of the largest UDP datagram.
const maxDatagram = 64 << 10

// A sharedSocket receives at one address for all sources that use it, such as the programs of one transport stream.
// With a socket each, only one of them would get a unicast datagram.
type sharedSocket struct {
	conn *net.UDPConn
	done chan struct{} // closed when readLoop has returned

	mu          sync.Mutex // held while a datagram is delivered
	subscribers []*socketSubscriber
}

// sockets holds the open sockets. It is global because ports belong to the process. Its lock is taken before that of a
// socket.
var sockets = struct {
	sync.Mutex
	byAddress map[udp.ListenConfig]*sharedSocket
}{byAddress: map[udp.ListenConfig]*sharedSocket{}}

// A socketSubscriber receives the datagrams of a sharedSocket. Its functions must not block.
type socketSubscriber struct {
	receive func(datagram []byte) // the datagram is valid only during the call, and must not be modified
	fail    func(error)           // called if the socket fails, or receive panics
	log     *zap.Logger           // for panics; may be nil

	from netip.Addr // if valid, datagrams of other senders are ignored
}

// subscribe delivers the datagrams at an address until leave is called. After the last subscriber has left, the socket
// is closed, which leaves its multicast group.
func (sub *socketSubscriber) subscribe(at udp.ListenConfig) (leave func(), err error) {
	if sub.from = at.From; !at.At.Addr().IsMulticast() {
		at.From = netip.Addr{} // it affects only how a group is joined
	}
	sockets.Lock()
	defer sockets.Unlock()
	s := sockets.byAddress[at]
	if s == nil {
		conn, err := at.Listen()
		if err != nil {
			return nil, err
		}
		s = &sharedSocket{conn: conn, done: make(chan struct{})}
		sockets.byAddress[at] = s
		defer func() { go s.readLoop() }() // once it has a subscriber
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.subscribers = append(s.subscribers, sub)
	return sync.OnceFunc(func() { s.unsubscribe(sub, at) }), nil
}

func (s *sharedSocket) unsubscribe(sub *socketSubscriber, at udp.ListenConfig) {
	sockets.Lock()
	s.mu.Lock()
	s.subscribers = slices.DeleteFunc(s.subscribers, func(other *socketSubscriber) bool { return other == sub })
	isUnused := len(s.subscribers) == 0
	s.mu.Unlock()
	if isUnused {
		delete(sockets.byAddress, at)
		s.conn.Close() //nolint:errcheck // the socket was only read
	}
	sockets.Unlock()
	if isUnused {
		<-s.done
	}
}

// readLoop delivers datagrams until the socket is closed or fails.
func (s *sharedSocket) readLoop() {
	defer close(s.done)
	buf := make([]byte, maxDatagram)
	for {
		n, from, err := s.conn.ReadFromUDPAddrPort(buf)
		s.mu.Lock()
		for _, sub := range s.subscribers {
			if err != nil {
				sub.fail(err)
			} else if n > 0 && (!sub.from.IsValid() || from.Addr().Unmap() == sub.from) {
				sub.deliver(buf[:n])
			}
		}
		s.mu.Unlock()
		if err != nil {
			return
		}
	}
}

func (sub *socketSubscriber) deliver(datagram []byte) {
	defer proxy.Recover(sub.log, proxy.ScopeSource, sub.fail)
	sub.receive(datagram)
}
