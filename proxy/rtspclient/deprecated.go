package rtspclient

import (
	"net"

	"weir/proxy/wire"
)

// Deprecated: Use [Client.Teardown].
func (c *Client) Leave() { c.Teardown() }

// Deprecated: Use [Client.DetectsKeyframes].
func (c *Client) Keyed() bool { return c.DetectsKeyframes() }

// Deprecated: Use [Client.Hijack].
func (c *Client) Release() (conn net.Conn, response *wire.Response, cseq int) { return c.Hijack() }
