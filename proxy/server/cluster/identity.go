package cluster

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Role is a node's function in the cluster.
type Role string

// Node roles. A role added by a later version appears as Other, and takes part only in gossip.
const (
	Edge   Role = "edge"   // serves viewers
	Origin Role = "origin" // an agent that runs beside an origin server
	Other  Role = "other"
)

// An ID identifies a node across restarts.
type ID [16]byte

// String returns the ID in hexadecimal.
func (id ID) String() string { return hex.EncodeToString(id[:]) }

// newID derives an ID from a node name, so equal names mean the same node.
func newID(name string) (id ID) {
	sum := sha256.Sum256([]byte("weir node " + name))
	return ID(sum[:len(id)])
}

// An Identity is a node's metadata. It does not change while the node runs.
type Identity struct {
	// Name is the node's name, ID is derived from it, and Epoch is the start time in Unix milliseconds. New fills them
	// in.
	Name  string
	ID    ID
	Epoch uint64

	Role     Role
	Modes    []string  // an edge's modes, as in -mode
	Services []Service // its listeners
	Weight   int       // an origin's load-balancing weight, 1 to 65535; 0 means 1
	Capacity int       // maximum concurrent sessions; 0 if unknown
	Paths    []string  // path prefixes that an origin serves; empty for all

	features feature
}

// A feature is a set of abilities that a node announces.
type feature byte

const (
	featureTLS       feature = 1 << iota // serves other edges over TLS at its gossip port
	featureRetain                        // always set, since 9a18b80e checks it
	featureMediaAddr                     // also accepts TLS at mediaAddr
	featureConnect                       // like featureRetain
	featureRoster                        // shares its viewers; see package roster
)

func (i *Identity) has(f feature) bool { return i.features&f != 0 }

// A Service is a listener that a node advertises.
type Service struct {
	Proto string // rtsp, rtsps, http or https
	Host  string // empty for the node's gossip address
	Port  uint16
}

// A State is a node's membership state.
type State string

// Membership states. Left covers both a graceful leave and a failure.
const (
	Alive    State = "alive"
	Draining State = "draining" // announced by the node; it accepts no new work
	Left     State = "left"
)

// A Node is a cluster member, as seen by the local node.
type Node struct {
	Identity
	Gossip netip.AddrPort
	State  State
	Since  time.Time // when the local node learned of State
	Bye    bool      // it left gracefully
	Self   bool

	contact *contact // nil for this node
}

// HasMode reports whether the node runs the given mode. Every node matches "".
func (n *Node) HasMode(mode string) bool { return mode == "" || slices.Contains(n.Modes, mode) }

// Addr returns the host:port of the node's listener for a protocol, if it has one.
func (n *Node) Addr(proto string) (addr string, ok bool) {
	for _, s := range n.Services {
		if s.Proto == proto {
			return net.JoinHostPort(cmp.Or(s.Host, n.Gossip.Addr().String()), strconv.Itoa(int(s.Port))), true
		}
	}
	return "", false
}

// instanceName returns the name by which memberlist knows this process: the node's name and its start time. The start
// time is included because memberlist temporarily rejects a known name that comes from a new address.
func (i *Identity) instanceName() string { return fmt.Sprintf("%s-%x", i.Name, i.Epoch) }

// validate checks that the identity can be encoded.
func (i *Identity) validate() error {
	bad := func(what string, value any) error { return fmt.Errorf("identity: %s %v", what, value) }
	switch {
	case !isValidName(i.Name):
		return bad("name", strconv.Quote(i.Name))
	case i.Weight < 0 || i.Weight > 1<<16-1:
		return bad("weight", i.Weight)
	case i.Capacity < 0 || int64(i.Capacity) > math.MaxUint32:
		return bad("capacity", i.Capacity)
	}
	for _, m := range i.Modes {
		if !isValidMode(m) {
			return bad("mode", strconv.Quote(m))
		}
	}
	for _, s := range i.Services {
		if protoByte(s.Proto) == 0 || s.Port == 0 || !isValidHost(s.Host) {
			return bad("service", s)
		}
	}
	for _, p := range i.Paths {
		if !isValidPath(p) {
			return bad("path", strconv.Quote(p))
		}
	}
	return nil
}

func isValidName(s string) bool {
	return s != "" && len(s) <= maxName && !strings.ContainsFunc(s, func(r rune) bool { return !isNameChar(r) })
}

func isValidMode(s string) bool { return isValidName(s) && len(s) <= 16 }

func isValidHost(s string) bool {
	return len(s) <= 100 && !strings.ContainsFunc(s, func(r rune) bool { return !isNameChar(r) && r != ':' })
}

func isValidPath(s string) bool { return strings.HasPrefix(s, "/") && len(s) <= 200 && isPrintable(s) }

func isNameChar(r rune) bool {
	return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' || r == '-' || r == '_'
}

// isPrintable reports whether s has only visible ASCII characters.
func isPrintable(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' })
}

// A localNode is this node's identity, with the forms that memberlist needs.
type localNode struct {
	Identity
	instance string // see instanceName
	meta     []byte // the encoded Identity
	since    time.Time
}

// newLocalNode completes i with the name, ID and epoch, and encodes it.
func newLocalNode(i Identity, name string, now time.Time) (s localNode, err error) {
	i.Name, i.ID, i.Epoch = name, newID(name), uint64(max(0, now.UnixMilli()))
	i.Weight, i.features = max(1, i.Weight), featureRetain|featureConnect
	s = localNode{Identity: i, instance: i.instanceName(), since: now}
	s.meta, err = s.encode()
	return s, err
}
