# Three members on one host: see docs/containers.md.
#
#   ./create-secrets.sh && docker compose up --detach --wait

name: pg-quorum

x-member: &member
  image: pg-quorum:2.1-pg15
  pull_policy: never
  environment:
    PG_QUORUM_MEMBERS: pg-0,pg-1,pg-2
    PG_QUORUM_SECRET_FILE: /run/secrets/cluster-secret
    PG_QUORUM_CREATE_BEFORE_FILE: /run/secrets/create-before
    POSTGRES_PASSWORD_FILE: /run/secrets/superuser-password
    POSTGRES_DB: app
    PG_QUORUM_APP_USER: app
    PG_QUORUM_APP_PASSWORD_FILE: /run/secrets/app-password
  secrets: [cluster-secret, create-before, superuser-password, app-password]
  # Other containers connect to "db".  Each member forwards the sessions of the role app to the leader.
  networks:
    default:
      aliases: [db]
  init: true
  restart: unless-stopped
  # A leader hands over before it stops, and a standby writes a checkpoint.
  stop_grace_period: 5m
  shm_size: 256m
  cap_drop: [ALL]

services:
  pg-0:
    <<: *member
    # The other members use the same image.
    build:
      context: ../..
      dockerfile: control/container/Dockerfile
    hostname: pg-0
    ports: ["127.0.0.1:6001:5432"]
    volumes: ["pg-0:/var/lib/postgresql/data"]
  pg-1:
    <<: *member
    hostname: pg-1
    ports: ["127.0.0.1:6002:5432"]
    volumes: ["pg-1:/var/lib/postgresql/data"]
  pg-2:
    <<: *member
    hostname: pg-2
    ports: ["127.0.0.1:6003:5432"]
    volumes: ["pg-2:/var/lib/postgresql/data"]

networks:
  default: {}

volumes:
  pg-0: {}
  pg-1: {}
  pg-2: {}

secrets:
  cluster-secret: {file: ./secrets/cluster-secret}
  create-before: {file: ./secrets/create-before}
  superuser-password: {file: ./secrets/superuser-password}
  app-password: {file: ./secrets/app-password}
