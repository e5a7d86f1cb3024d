package multicast

import "net/netip"

// Way is the former name of SocketConfig.
//
// Deprecated: Use [SocketConfig].
type Way = SocketConfig

// Ear is the former name of GroupReceiver.
//
// Deprecated: Use [GroupReceiver].
type Ear = GroupReceiver

// Groups is the former name of GroupRange.
//
// Deprecated: Use [GroupRange].
type Groups = GroupRange

// Announced is the former name of SAPAddr.
//
// Deprecated: Use [PushTarget.SAPAddr].
func (p *PushTarget) Announced() netip.AddrPort { return p.SAPAddr() }

// Announcement is the former name of SAPPacket.
//
// Deprecated: Use [SAPPacket].
func Announcement(source netip.Addr, text string, deletion bool) []byte {
	return SAPPacket(source, text, deletion)
}

// Listener is the former name of GroupReceiver.
//
// Deprecated: Use [GroupReceiver].
type Listener = GroupReceiver

// Push is the former name of PushTarget.
//
// Deprecated: Use [PushTarget].
type Push = PushTarget
