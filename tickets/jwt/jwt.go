// Package jwt issues and validates tickets that are JSON Web Tokens (RFC 7519). An issuer signs tickets with a private
// key, and all nodes validate them with the public key.
//
//	signer, err := jwt.NewIssuer(private, jwt.Issuer("https://ops.example"), jwt.Audience("orders"))
//	ticket, err := signer.Issue(net.ID(), time.Hour)
//	err = net.Discovery().AddTicket(ticket)
//
//	valid, err := jwt.NewValidator(jwt.Keys(public), jwt.Issuer("https://ops.example"), jwt.Audience("orders"))
//	group, err := groups.Join(net, key, newMachine, groups.RequireTicket(valid))
//
// Every node can read the tickets of its peers, so each token is bound to one peer. Either its subject (sub) is the
// peer's id, or its confirmation (cnf, RFC 7800) names the peer's key; see [Thumbprint]. [BindByAudience] and
// [BindByClaim] add bindings for workload identities. Validators reject unbound tokens. Only a
// [BearerValidator] accepts them, for clients that are not nodes.
//
// # Algorithms
//
// Each key has one algorithm, and tokens that name another algorithm are rejected. The exception is an RSA JWK without
// alg in a [KeyFile].
//
//	ES256, ES384, ES512   ECDSA with P-256, P-384, P-521
//	ES256K                ECDSA with secp256k1 (RFC 8812)
//	EdDSA                 Ed25519 (RFC 8037), also under its newer name Ed25519
//	RS256, RS384, RS512   RSA (PKCS #1 v1.5) with at least 2048 bits
//	PS256, PS384, PS512   RSA-PSS with at least 2048 bits
//	HS256, HS384, HS512   HMAC: every node that can validate can also issue
//
// Prefer EdDSA or ES256.
package jwt

import "github.com/mosaik-go/mosaik/id"

// maxTokenSize is the maximum size of a token in bytes. It equals the limit for any ticket in a peer entry.
const maxTokenSize = 16 << 10

var class = id.Of("mosaik.tickets.jwt.v1")

// Class returns the class of all tickets that are JSON Web Tokens.
func Class() id.ID { return class }

// Thumbprint returns the JWK thumbprint (RFC 7638) of the peer's id, which is an Ed25519 public key. An identity
// provider binds a token to the peer with the claim "cnf": {"jkt": thumbprint}. The subject can then be any name.
// Validators ignore unknown members of cnf.
func Thumbprint(peer id.PeerID) string {
	return (&jwk{Type: "OKP", Curve: "Ed25519", X: peer[:]}).thumbprint()
}
