// node_postgres.js migrate|write: a client of 526_sandbox_frameworks.pl
const { Client } = require('pg')

const statements = { migrate: 'CREATE TABLE node_postgres (id serial)', write: 'INSERT INTO node_postgres DEFAULT VALUES' }
const client = new Client({ connectionString: process.env.DATABASE_URL })
client.connect().then(() => client.query(statements[process.argv[2]])).then(() => client.end())
