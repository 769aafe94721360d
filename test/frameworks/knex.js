// knex.js migrate|write: a client of 526_sandbox_frameworks.pl
const knex = require('knex')({ client: 'pg', connection: process.env.DATABASE_URL })

const migrationSource = {
  getMigrations: async () => ['first'],
  getMigrationName: (name) => name,
  getMigration: async () => ({ up: (k) => k.schema.createTable('knex', (t) => t.increments()), down: async () => {} }),
}
const work = process.argv[2] === 'migrate' ? knex.migrate.latest({ migrationSource }) : knex('knex').insert({})
work.then(() => knex.destroy())
