package credentials

import (
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"weir/proxy/proxytest"
)

func TestUserTokenNeedsThePassword(t *testing.T) {
	store := func(line string) *userStore {
		o := &Options{Users: proxytest.File(t, "users", []byte(line)), Realm: "weir"}
		u, err := newUserStore(o, func() {}, proxytest.Logger(t))
		proxytest.Must(t, err)
		return u
	}
	line := func(password string) string {
		hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
		proxytest.Must(t, err)
		return "anna:" + string(hash)
	}
	isValid := func(u *userStore, token string) bool {
		_, err := u.token(t.Context(), token, netip.IPv6Loopback())
		return err == nil
	}
	anna := line("secret")
	u := store(anna)
	token := u.issueToken("anna", "secret")
	if !isValid(store(anna), token) || token != u.issueToken("anna", "secret") {
		t.Error("the token does not outlast a restart")
	}
	if isValid(store(line("new")), token) || isValid(store(strings.Replace(anna, "anna", "bob", 1)), token) {
		t.Error("the token outlasts the password or the user")
	}
	if isValid(u, u.issueToken("anna", "")) || isValid(u, userTokenPrefix) {
		t.Error("a token without the password is valid")
	}
}
