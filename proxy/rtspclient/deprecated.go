package rtspclient

import (
	"net"

	"weir/proxy/wire"
)

// Deprecated: Use [Client.Teardown].
func (v *Client) Leave() { v.Teardown() }

// Deprecated: Use [Client.DetectsKeyframes].
func (v *Client) Keyed() bool { return v.DetectsKeyframes() }

// Deprecated: Use [Client.Hijack].
func (v *Client) Release() (conn net.Conn, response *wire.Response, cseq int) { return v.Hijack() }
