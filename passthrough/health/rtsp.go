package health

import (
	"bufio"
	"fmt"
	"net"
	"strconv"

	"weir/proxy"
	"weir/proxy/format/auth"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
)

// An rtspClient sends RTSP requests sequentially on one connection.
type rtspClient struct {
	net.Conn
	r    *wire.Reader
	cseq int
}

func newRTSPClient(c net.Conn) *rtspClient {
	return &rtspClient{Conn: c, r: wire.NewLenientReader(bufio.NewReader(c))}
}

func (c *rtspClient) do(req *wire.Request) (*wire.Response, error) {
	c.cseq++
	h := wire.Header{{Name: "CSeq", Value: strconv.Itoa(c.cseq)}, {Name: "User-Agent", Value: "Weir"}}
	req.Header = append(h, req.Header...)
	if _, err := c.Write(req.Append(nil)); err != nil {
		return nil, err
	}
	for {
		msg, err := c.r.Next()
		if err != nil {
			return nil, err
		}
		if res, ok := msg.(*wire.Response); ok {
			return res, nil
		}
	}
}

// options sends OPTIONS and accepts any status, because many cameras respond with 401.
func (p *Probe) options(c net.Conn, t Target) error {
	u := *t.URL
	u.User, u.Path, u.RawPath, u.RawQuery = nil, "/", "", ""
	client := newRTSPClient(c)
	res, err := client.do(&wire.Request{Method: "OPTIONS", URL: u.String()})
	if err != nil {
		return err
	}
	if p.Edge = edgeState(res); p.SignIn {
		p.describe(client, t) //nolint:errcheck // a missing stream does not make the server unhealthy
	}
	return nil
}

// edgeState interprets a response to OPTIONS.
func edgeState(res *wire.Response) EdgeState {
	switch {
	case res.Header.Get("Server") != "Weir":
		return NoEdge
	case res.Code == 503:
		return EdgeDraining
	}
	return EdgeReady
}

func (p *Probe) describe(c *rtspClient, t Target) error {
	creds := &auth.Client{}
	if user := t.URL.User; user != nil {
		creds.User = user.Username()
		creds.Password, _ = user.Password()
	}
	uri := p.URL(t).String()
	res, err := describeAs(c, uri, creds)
	if err == nil && res.Code == 401 && creds.HandleChallenge(res.Header) {
		res, err = describeAs(c, uri, creds)
	}
	if err != nil {
		return err
	}
	if p.SignInStatus = res.Code; res.Code != 200 {
		return &statusError{res.Code, fmt.Sprintf("%d %.60q", res.Code, proxy.RedactPhrase(res.Phrase))}
	}
	_, err = sdp.Parse(res.Body)
	return err
}

func describeAs(c *rtspClient, uri string, creds *auth.Client) (*wire.Response, error) {
	req := &wire.Request{Method: "DESCRIBE", URL: uri, Header: wire.Header{{Name: "Accept", Value: "application/sdp"}}}
	if a := creds.Authorization("DESCRIBE", uri); a != "" {
		req.Header.Add("Authorization", a)
	}
	return c.do(req)
}
