package auth

import "weir/proxy/wire"

// Deprecated: Use [Client.HandleChallenge].
func (c *Client) Learn(h wire.Header) bool { return c.HandleChallenge(h) }
