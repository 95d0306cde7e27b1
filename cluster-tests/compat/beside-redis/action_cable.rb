# Action Cable with its Redis adapter: `action_cable.rb URL PORT`. A request for /NUMBER broadcasts that number.

require "logger"
require "active_support/all"
require "action_dispatch"
require "action_cable"
require "puma"
require "puma/server"

url, port = ARGV

class NumbersChannel < ActionCable::Channel::Base
  def subscribed = stream_from("numbers")
end

cable = ActionCable.server
cable.config.cable = { adapter: "redis", url: url }.with_indifferent_access
cable.config.logger = Logger.new($stderr, level: :error)
cable.config.disable_request_forgery_protection = true

server = Puma::Server.new(lambda do |env|
  next cable.call(env) if env["PATH_INFO"] == "/cable"

  cable.broadcast("numbers", env["PATH_INFO"][1..].to_i)
  [200, {}, ["sent"]]
end)
server.add_tcp_listener("127.0.0.1", port.to_i)
server.run.join
