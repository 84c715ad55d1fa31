// Package pki issues and checks a cluster's certificates, and the join tokens with which
// a new machine gets its certificate.
//
// Each cluster has its own certificate authority (CA), made by Init. The CA issues
// certificates for coordinators, nodes and users. A certificate's URI,
// spiffe://ROLE.carillon/NAME, gives the role and the name. Certificates contain no host
// names or addresses, because machines come and go: a process is identified by its key
// alone. An Identity holds the certificates and the key of one process, and makes the
// tls.Config of servers and clients: mutual TLS, version 1.3.
//
// A coordinator also has an Issuer, an intermediate CA for node certificates only: its
// certificate is constrained to node.carillon, and every verification checks that. A new
// node creates its own key, presents a Token to a coordinator, and sends a signing request.
//
// # Failure
//
// Files are read again when they change, so certificates and CAs can be replaced without a
// restart. If a new file cannot be read, the old content stays in use. A revoked name is
// refused forever, whatever certificate it presents. An expired certificate cannot open a
// connection, but existing connections stay open. A node can still renew an expired certificate
// for some weeks, because its key authenticates the request. A certificate is valid from the same
// time as the CA, so a slow clock locks nobody out.
//
// # Trust
//
// The holder of ca.key decides who gets a certificate. Users may bring certificates of their
// own CA instead; then there are no tokens. The coordinators' ledger records the revoked
// names and how often each token was used.
package pki
