package cluster

// Nodes is the former name of AddrList.
//
// Deprecated: Use [AddrList].
type Nodes = AddrList

// Mark is the former name of PeerToken.
//
// Deprecated: Use [Cluster.PeerToken].
func (c *Cluster) Mark(path string) string { return c.PeerToken(path) }

// Verify is the former name of VerifyPeerToken.
//
// Deprecated: Use [Cluster.VerifyPeerToken].
func (c *Cluster) Verify(token, path string) bool { return c.VerifyPeerToken(token, path) }

// Serve is the former name of SetServices.
//
// Deprecated: Use [Cluster.SetServices].
func (c *Cluster) Serve(services []Service) error { return c.SetServices(services) }

// Carries is the former name of HasMode.
//
// Deprecated: Use [Node.HasMode].
func (n *Node) Carries(mode string) bool { return n.HasMode(mode) }
