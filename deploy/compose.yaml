# Three members on one machine: `docker compose up -d`, then http://localhost:7071, 7072 and 7073.
# Whoever reaches these ports can read and write everything, so they are open to this machine alone.
x-member: &member
  image: ${TRIVET_IMAGE:-trivet:latest}
  restart: unless-stopped
  stop_grace_period: 30s
  # The storage quota follows this limit. Without one, each member would plan for the whole machine.
  mem_limit: ${MEMBER_MEMORY:-1g}
  environment:
    TRIVET_INITIAL_CLUSTER: n1=n1:7171,n2=n2:7171,n3=n3:7171
    TRIVET_JOIN: http://n1:7071,http://n2:7071,http://n3:7071 # a member that has lost its volume comes back
    TRIVET_INSECURE: "true"

services:
  n1:
    <<: *member
    command: [serve, --id, n1]
    ports: ["127.0.0.1:7071:7071"]
    volumes: ["n1:/var/lib/trivet"]
  n2:
    <<: *member
    command: [serve, --id, n2]
    ports: ["127.0.0.1:7072:7071"]
    volumes: ["n2:/var/lib/trivet"]
  n3:
    <<: *member
    command: [serve, --id, n3]
    ports: ["127.0.0.1:7073:7071"]
    volumes: ["n3:/var/lib/trivet"]

volumes:
  n1:
  n2:
  n3:
