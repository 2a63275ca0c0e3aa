package rehearsal

import (
	"encoding/json"

	"github.com/stretchr/testify/require"
)

// The procedures of docs/security.md.

// createCerts gives the members certificates from a new CA. The originals stay in certs, like the Secret on Kubernetes.
func (s *site) createCerts() {
	s.delete("certs")
	s.run(certInit.with(exampleHosts, list(s.members, " ", (*machine).namedAPI)))
	s.run(saveCA.with("n1", s.members[0].id))
	for _, m := range s.members {
		s.copy("certs/"+m.id, m.certs())
	}
	s.distributeCA()
}

func (s *site) distributeCA() {
	s.clients.use(s.read("certs/admin/ca.crt"), s.clients.credentials.Load().token)
}

// admitClients gives the clients a new token, and lets them write.
func (s *site) admitClients() {
	if s.secured {
		s.retry(tokenCreate)
		s.clients.use(s.read("certs/admin/ca.crt"), s.read("web.token"))
	}
	s.clients.away.Store(false)
}

func (s *site) resetAdminToken() {
	s.run(s.interrupted(tokenReset.with(exampleData, pick(s.rnd, s.running()).data())))
}

func (s *site) secure() {
	s.createCerts()
	s.resetAdminToken()
	s.secured = true
	s.admitClients()
	for _, m := range s.shuffled() {
		m.secured = true
		s.restart(m)
		s.settle()
	}
}

func (s *site) rotateCA() {
	if s.oneIn(3) {
		s.addReplica()
	}
	s.switchCA()
	for _, replica := range s.members[3:] {
		require.NoFileExists(s.t, s.path(replica.certs()+"/ca.key"))
		s.remove(replica)
	}
}

func (s *site) switchCA() {
	s.run(certInitNew.with(exampleHosts, list(s.members, " ", (*machine).namedAPI)))
	s.run(trustNewCA)
	s.distributeCA()
	s.run(saveNewCA.with("n1", s.members[0].id))
	for _, m := range s.shuffled() {
		s.run(s.interrupted(certSwitchCA.with(exampleCerts, m.certs(), "n1", m.id)))
		if m.role == "voter" && !s.exists(m.certs()+"/ca.key") {
			s.run(copyNewCAKey.with(exampleCerts, m.certs(), "n1", m.id))
		}
		s.delete("new/" + m.id)
		s.restart(m)
		s.settle()
	}
	s.copy("new/admin/ca.crt", "certs/admin/ca.crt")
	s.distributeCA()
	s.delete("new")
}

// replaceCredentials replaces every token, an API certificate, and a lost CA key.
func (s *site) replaceCredentials() {
	var old struct{ Tokens []struct{ ID string } }
	require.NoError(s.t, json.Unmarshal([]byte(s.retry(tokenList.plus("--json"))), &old))
	revoked := newClients(s.t)
	revoked.use(s.read("certs/admin/ca.crt"), s.read("web.token"))
	s.perhapsWithOneDown(func() {
		s.resetAdminToken()
		s.admitClients()
		for _, token := range old.Tokens {
			s.run(tokenRevoke.with("ID", token.ID).plus("--timeout", patience.String()))
		}
	})
	s.check()
	for _, m := range s.members {
		_, err := revoked.readAll(m.url())
		require.ErrorContains(s.t, err, "401 Unauthorized")
	}

	m := pick(s.rnd, s.members)
	s.run(s.interrupted(certRenew.with("DIR", m.certs())))
	s.delete(m.certs() + "/ca.key")
	s.move(m) // another voter signs the certificate for its new address
	s.copyCAKey(m)
	s.restart(m)
}

func (s *site) copyCAKey(to *machine) {
	s.copy(s.except(to)[0].certs()+"/ca.key", to.certs()+"/ca.key")
}
