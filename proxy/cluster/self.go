package cluster

import "time"

// A self is what this node says of itself, and how memberlist has it.
type localNode struct {
	Identity
	instance string // this start's name for memberlist, from boot
	meta     []byte // the Identity on the wire
	since    time.Time
}

// newSelf fills in what a node does not choose.
func newLocalNode(i Identity, name string, now time.Time) (s localNode, err error) {
	i.Name, i.ID, i.Epoch = name, newID(name), uint64(max(0, now.UnixMilli()))
	i.Weight = max(1, i.Weight)
	s = localNode{Identity: i, instance: i.instanceName(), since: now}
	s.meta, err = s.encode()
	return s, err
}

// serve sets where this node serves viewers.
func (s *localNode) setServices(services []Service) (err error) {
	s.Services = services
	s.meta, err = s.encode()
	return err
}
