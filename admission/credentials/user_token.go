package credentials

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"net/netip"
	"strings"

	"weir/proxy"
)

// A user token stands in for a user's password in the URLs of a channel list or a redirect. It is the user name, and
// the password encrypted under a key derived from its hash. So it needs no state or key file, works on every edge with
// the same users file, and ends when the password changes. A MAC would not do: the users file alone would suffice to
// forge it. That is already true of Digest, whose users have an empty password in their tokens.

const userTokenPrefix = "user~"

// tokenPadding is the multiple that a password is padded to, which hides its length.
const tokenPadding = 32

// derive returns a secret for one purpose, which depends on the user's password hash.
func (u *user) derive(purpose string) []byte {
	mac := hmac.New(sha256.New, []byte(u.hashText+u.ha1))
	mac.Write([]byte(purpose))
	return mac.Sum(nil)
}

func (u *user) tokenCipher() cipher.AEAD {
	block, _ := aes.NewCipher(u.derive("weir user token key")) // fails only for a wrong key size
	aead, _ := cipher.NewGCM(block)                            // fails only for a wrong block size
	return aead
}

// issueToken returns the token of a user that has been authenticated. It is always the same, as players use URLs to
// recognize their favorites.
func (u *userStore) issueToken(name, password string) string {
	entry := u.file.Get().byName[name]
	if entry == nil {
		return ""
	} else if entry.ha1 != "" {
		password = ""
	}
	aead := entry.tokenCipher()
	nonce := entry.derive("weir user token nonce " + password)[:aead.NonceSize()]
	padded := password + "\x01" + strings.Repeat("\x00", tokenPadding-1-len(password)%tokenPadding)
	sealed := aead.Seal(nonce, nonce, []byte(padded), []byte(name))
	return userTokenPrefix + tokenEncoding.EncodeToString([]byte(name)) + "~" + tokenEncoding.EncodeToString(sealed)
}

// token returns the grant of a user token. Its errors are those of basic.
func (u *userStore) token(ctx context.Context, text string, from netip.Addr) (*Grant, error) {
	head, tail, _ := strings.Cut(strings.TrimPrefix(text, userTokenPrefix), "~")
	name, errName := tokenEncoding.DecodeString(head)
	sealed, errSealed := tokenEncoding.DecodeString(tail)
	entry := u.file.Get().byName[string(name)]
	password, ok := entry.unseal(sealed)
	if !ok || errName != nil || errSealed != nil {
		return nil, refuse(proxy.Unauthorized, "user token is invalid, or the password has changed")
	}
	if entry.ha1 == "" {
		if _, err := u.basic(ctx, basicLogin{string(name), password, from}); err != nil {
			return nil, err
		}
	}
	g := *entry.grant
	g.Token, g.Path = text, "/"
	return &g, nil
}

// unseal decrypts the password in a token. u may be nil, which takes as long, and so hides whether a user exists.
func (u *user) unseal(sealed []byte) (password string, ok bool) {
	if u == nil {
		new(user).unseal(sealed)
		return "", false
	}
	aead := u.tokenCipher()
	if len(sealed) < aead.NonceSize() || u.grant == nil {
		return "", false
	}
	padded, err := aead.Open(nil, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], []byte(u.grant.Subject))
	return strings.TrimSuffix(strings.TrimRight(string(padded), "\x00"), "\x01"), err == nil
}
