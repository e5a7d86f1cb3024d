package rtmp

import (
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
)

var (
	errNoPassword    = errors.New("the server requires a user and a password, as in rtmp://USER:PASSWORD@HOST/APP/KEY")
	errWrongPassword = errors.New("the server has rejected the user or the password")
)

// nextAdobeQuery returns the query for the next step of Adobe's challenge authentication, or "" if the description of
// a rejection does not ask for that. sent is the query that was rejected.
//
// Each step is a connection. The server rejects the first to name the method, and the second, which has the user, to
// send a challenge. The third has the response. No value is percent-encoded.
func nextAdobeQuery(user *url.Userinfo, sent, description string) (string, error) {
	password, hasPassword := user.Password()
	query, params := "authmod=adobe&user="+user.Username(), adobeParams(description)
	switch {
	case !strings.Contains(description, "authmod=adobe"):
		return "", nil
	case !hasPassword:
		return "", errNoPassword
	case sent == "":
		return query, nil
	case sent != query, params["reason"] != "needauth":
		return "", errWrongPassword
	}
	secret := md5Base64(user.Username() + params["salt"] + password)
	challenge := fmt.Sprintf("%08x", rand.Uint32())
	query += "&challenge=" + challenge +
		"&response=" + md5Base64(secret+cmp.Or(params["opaque"], params["challenge"])+challenge)
	if opaque := params["opaque"]; opaque != "" {
		query += "&opaque=" + opaque
	}
	return query, nil
}

// adobeParams returns the parameters in a description such as "[ authmod=adobe ] : ?reason=needauth&salt=c2FsdA==".
func adobeParams(description string) map[string]string {
	params := map[string]string{}
	_, query, _ := strings.Cut(description, "?")
	for pair := range strings.SplitSeq(strings.TrimSpace(query), "&") {
		name, value, _ := strings.Cut(pair, "=")
		params[name] = value
	}
	return params
}

func md5Base64(s string) string {
	sum := md5.Sum([]byte(s))
	return base64.StdEncoding.EncodeToString(sum[:])
}
