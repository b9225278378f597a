"""Do our shortcuts and our advice hold up when they are checked in a second, slower way?"""
