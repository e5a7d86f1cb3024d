package udp

import "net"

// Deprecated: Use [Batch].
type Lane = Batch

// Deprecated: Use [NewBatch].
func NewLane(c *net.UDPConn) *Batch { return NewBatch(c) }

// Deprecated: Use [Pair.Batches].
func (p *Pair) Lanes() (rtp, rtcp *Batch) { return p.Batches() }

// Deprecated: Use [Pair.OpenSendSockets].
func (p *Pair) Quiet() { p.OpenSendSockets() }

// Deprecated: Use [ListenConfig].
type Intake = ListenConfig

// Deprecated: Use [ParseListenURL].
func ParseIntake(rawURL string) (lc ListenConfig, err error) { return ParseListenURL(rawURL) }

// Deprecated: Use [ParseUDPXYPath].
func GroupPath(path string) (canonical string, lc ListenConfig, ok bool) { return ParseUDPXYPath(path) }
